ALTER TABLE "host_share" ADD COLUMN "backup" BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE "cloud_backup_plan" ADD COLUMN "other_repositories" TEXT NOT NULL DEFAULT '[]';
ALTER TABLE "cloud_backup_plan" ADD COLUMN "destination_warnings" TEXT NOT NULL DEFAULT '[]';
ALTER TABLE "restore_point" ADD COLUMN "kind" VARCHAR(255) NOT NULL DEFAULT 'server';
ALTER TABLE "restore_point" ADD COLUMN "project_id" VARCHAR(255);
ALTER TABLE "restore_point" ADD COLUMN "repository_id" VARCHAR(255) NOT NULL DEFAULT '';
ALTER TABLE "restore_point" ADD COLUMN "is_protected" BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE "restore_point" ADD COLUMN "volume_ids" TEXT NOT NULL DEFAULT '[]';
UPDATE "restore_point" SET "repository_id" = coalesce((SELECT "repository_id" FROM "cloud_backup_plan" WHERE "cloud_backup_plan"."id" = "restore_point"."plan_id"), '');
