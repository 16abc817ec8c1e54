-- A page in the default order of its list comes from an index.
DROP INDEX "volume_project_id";
CREATE INDEX "volume_project_id_created_at_id" ON "volume" ("project_id", "created_at", "id");
CREATE INDEX "volume_created_at_id" ON "volume" ("created_at", "id");
DROP INDEX "volume_snapshot_project_id";
CREATE INDEX "volume_snapshot_project_id_created_at_id" ON "volume_snapshot" ("project_id", "created_at", "id");
CREATE INDEX "volume_snapshot_created_at_id" ON "volume_snapshot" ("created_at", "id");
DROP INDEX "volume_backup_project_id";
CREATE INDEX "volume_backup_project_id_created_at_id" ON "volume_backup" ("project_id", "created_at", "id");
CREATE INDEX "volume_backup_created_at_id" ON "volume_backup" ("created_at", "id");
CREATE INDEX "volume_attachment_created_at_id" ON "volume_attachment" ("created_at", "id");
CREATE INDEX "user_name_id" ON "user" ("name", "id");
CREATE INDEX "project_name_id" ON "project" ("name", "id");
CREATE INDEX "user_group_name_id" ON "user_group" ("name", "id");
CREATE INDEX "balancer_created_at_id" ON "balancer" ("created_at", "id");
CREATE INDEX "balancer_part_kind_created_at_balancer_id_id" ON "balancer_part" ("kind", "created_at", "balancer_id", "id");
DROP INDEX "balancer_project_id";
CREATE INDEX "balancer_project_id_created_at_id" ON "balancer" ("project_id", "created_at", "id");
DROP INDEX "balancer_part_project_id";
CREATE INDEX "balancer_part_project_id_kind_created_at_balancer_id_id"
    ON "balancer_part" ("project_id", "kind", "created_at", "balancer_id", "id");
