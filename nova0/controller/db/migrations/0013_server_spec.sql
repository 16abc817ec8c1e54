CREATE TABLE "instance_new" ("id" INTEGER NOT NULL PRIMARY KEY, "uuid" VARCHAR(255) NOT NULL, "generation" INTEGER NOT NULL, "name" VARCHAR(255) NOT NULL, "hostname" VARCHAR(255) NOT NULL, "project_id" VARCHAR(255) NOT NULL, "user_id" VARCHAR(255) NOT NULL, "vm_state" VARCHAR(255) NOT NULL, "task_state" VARCHAR(255), "power_state" INTEGER NOT NULL, "host" VARCHAR(255), "node" VARCHAR(255), "availability_zone" VARCHAR(255), "admin_password" VARCHAR(255), "locked_by" VARCHAR(255), "reservation_id" VARCHAR(255) NOT NULL, "flavor_id" VARCHAR(255) NOT NULL, "image_id" VARCHAR(255), "vcpus" INTEGER NOT NULL, "memory_mb" INTEGER NOT NULL, "progress" INTEGER NOT NULL, "host_leased_until" REAL, "created_at" REAL NOT NULL, "updated_at" REAL, "launched_at" REAL, "terminated_at" REAL, "deleted_at" REAL, "locked_reason" TEXT, "metadata" TEXT NOT NULL, "tags" TEXT NOT NULL, "spec" TEXT NOT NULL, "user_data" TEXT);
-- only on sqlite
INSERT INTO "instance_new" SELECT "id", "uuid", "generation", "name", "hostname", "project_id", "user_id", "vm_state", "task_state", "power_state", "host", "node", "availability_zone", "admin_password", "locked_by", "reservation_id",
    coalesce(CASE WHEN json_valid("flavor") THEN json_extract("flavor", '$.flavor_id') END, ''),
    CASE WHEN json_valid("image") THEN json_extract("image", '$.id') END,
    coalesce(CASE WHEN json_valid("flavor") THEN json_extract("flavor", '$.vcpus') END, 0),
    coalesce(CASE WHEN json_valid("flavor") THEN json_extract("flavor", '$.memory_mb') END, 0),
    "progress", "host_leased_until", "created_at", "updated_at", "launched_at", "terminated_at", "deleted_at", "locked_reason", "metadata", "tags", json_object(
    'flavor', json(CASE WHEN json_valid("flavor") THEN "flavor" END),
    'image', json(CASE WHEN json_valid("image") THEN "image" END),
    'keypair', json(CASE WHEN "key_data" IS NOT NULL THEN json_object('name', coalesce("key_name", ''), 'public_key', "key_data") END),
    'config_drive', json(CASE WHEN "config_drive" THEN 'true' ELSE 'false' END),
    'launch_index', "launch_index",
    'description', "description",
    'zone', "requested_zone",
    'forced_host', "forced_host",
    'wanted_host', "wanted_host",
    'hints', json(CASE WHEN json_valid("scheduler_hints") THEN "scheduler_hints" END),
    'requested_networks', json(CASE WHEN json_valid("requested_networks") THEN "requested_networks" END),
    'security_groups', json(CASE WHEN json_valid("security_groups") THEN "security_groups" END),
    'block_devices', json(CASE WHEN json_valid("block_devices") THEN "block_devices" END),
    'root_device_name', "root_device_name",
    'disk_config', "disk_config",
    'access_ip_v4', "access_ip_v4",
    'access_ip_v6', "access_ip_v6"
), "user_data" FROM "instance";
DROP TABLE "instance";
ALTER TABLE "instance_new" RENAME TO "instance";
CREATE UNIQUE INDEX "instance_uuid" ON "instance" ("uuid");
CREATE INDEX "instance_name" ON "instance" ("name");
CREATE INDEX "instance_project_id" ON "instance" ("project_id");
CREATE INDEX "instance_vm_state" ON "instance" ("vm_state");
CREATE INDEX "instance_host" ON "instance" ("host");
CREATE INDEX "instance_reservation_id" ON "instance" ("reservation_id");
CREATE INDEX "instance_created_at" ON "instance" ("created_at");
CREATE INDEX "instance_deleted_at" ON "instance" ("deleted_at");
-- only on sqlite
-- Names once took a newline at their end, and properties of images any control character: hosts take neither. JSON
-- escapes all but DEL; char(1) stands for an escaped backslash meanwhile.
UPDATE "instance" SET "spec" = replace(replace(replace(replace(replace(replace(replace(replace("spec", '\\', char(1)), '\n"', '"'), '\b', ''), '\f', ''), '\u000', ''), '\u001', ''), char(127), ''), char(1), '\\') WHERE instr("spec", '\') OR instr("spec", char(127));
