CREATE JOIN TABLE FOR LIST "instance"."tags" BY "uuid";
CREATE JOIN TABLE FOR MAPPING "instance"."metadata" BY "uuid";
CREATE JOIN TABLE FOR LIST "server_group"."members" BY "uuid";
CREATE JOIN TABLE FOR LIST "flavor"."projects" BY "id";
CREATE JOIN TABLE FOR LIST "image"."tags" BY "id";
CREATE JOIN TABLE FOR MAPPING "image"."properties" BY "id";
CREATE JOIN TABLE FOR LIST "project"."tags" BY "id";
CREATE JOIN TABLE FOR LIST "network"."tags" BY "id";
CREATE JOIN TABLE FOR LIST "subnet"."tags" BY "id";
CREATE JOIN TABLE FOR LIST "port"."tags" BY "id";
CREATE JOIN TABLE FOR LIST "port"."security_groups" BY "id";
CREATE JOIN TABLE FOR LIST "security_group"."tags" BY "id";
-- only on sqlite
DROP TRIGGER "port_made";
-- only on sqlite
DROP TRIGGER "port_regrouped";
-- only on sqlite
DROP TRIGGER "port_gone";
DROP TABLE "port_group";
ALTER TABLE "instance" ADD COLUMN "access_ip_v4" VARCHAR(255);
ALTER TABLE "instance" ADD COLUMN "access_ip_v6" VARCHAR(255);
ALTER TABLE "instance" ADD COLUMN "config_drive" BOOLEAN;
ALTER TABLE "instance" ADD COLUMN "description" TEXT;
ALTER TABLE "instance" ADD COLUMN "disk_config" VARCHAR(255);
ALTER TABLE "instance" ADD COLUMN "kernel_id" VARCHAR(255);
ALTER TABLE "instance" ADD COLUMN "key_name" VARCHAR(255);
ALTER TABLE "instance" ADD COLUMN "launch_index" INTEGER;
ALTER TABLE "instance" ADD COLUMN "ramdisk_id" VARCHAR(255);
ALTER TABLE "instance" ADD COLUMN "root_device_name" VARCHAR(255);
-- only on sqlite
UPDATE "instance" SET
    "access_ip_v4" = json_extract("spec", '$.access_ip_v4'),
    "access_ip_v6" = json_extract("spec", '$.access_ip_v6'),
    "config_drive" = json_extract("spec", '$.config_drive'),
    "description" = json_extract("spec", '$.description'),
    "disk_config" = json_extract("spec", '$.disk_config'),
    "kernel_id" = json_extract("spec", '$.image.properties.kernel_id'),
    "key_name" = json_extract("spec", '$.keypair.name'),
    "launch_index" = json_extract("spec", '$.launch_index'),
    "ramdisk_id" = json_extract("spec", '$.image.properties.ramdisk_id'),
    "root_device_name" = json_extract("spec", '$.root_device_name')
WHERE json_valid("spec");
-- Pages in their usual order come from an index. One of all rows by "deleted_at" would be chosen in its place.
DROP INDEX "instance_deleted_at";
CREATE INDEX "instance_deleted_at" ON "instance" ("deleted_at") WHERE "deleted_at" IS NOT NULL;
CREATE INDEX "instance_page" ON "instance" ("created_at", "uuid") WHERE "deleted_at" IS NULL;
CREATE INDEX "instance_page_of_project" ON "instance" ("project_id", "created_at", "uuid") WHERE "deleted_at" IS NULL;
DROP INDEX "image_deleted_at";
CREATE INDEX "image_deleted_at" ON "image" ("deleted_at") WHERE "deleted_at" IS NOT NULL;
DROP INDEX "image_created_at";
CREATE INDEX "image_page" ON "image" ("created_at", "id") WHERE "deleted_at" IS NULL;
DROP INDEX "port_project_id";
CREATE INDEX "port_project_id_id" ON "port" ("project_id", "id");
DROP INDEX "port_network_id";
CREATE INDEX "port_network_id_id" ON "port" ("network_id", "id");
DROP INDEX "instance_action_instance_uuid";
CREATE INDEX "instance_action_instance_uuid_id" ON "instance_action" ("instance_uuid", "id");
DROP INDEX "instance_action_request_id";
CREATE INDEX "instance_action_request_id_instance_uuid" ON "instance_action" ("request_id", "instance_uuid");
CREATE INDEX "security_group_rule_project_id" ON "security_group_rule" ("project_id");
