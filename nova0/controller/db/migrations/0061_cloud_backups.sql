CREATE TABLE "backup_job" ("id" INTEGER NOT NULL PRIMARY KEY, "uuid" VARCHAR(255) NOT NULL, "plan_id" VARCHAR(255) NOT NULL, "kind" VARCHAR(255) NOT NULL, "cause" VARCHAR(255) NOT NULL, "restore" TEXT, "state" VARCHAR(255) NOT NULL, "stage" TEXT NOT NULL, "interruptions" INTEGER NOT NULL, "report" TEXT NOT NULL, "started_at" REAL NOT NULL, "finished_at" REAL, "finished_steady" REAL NOT NULL);
CREATE UNIQUE INDEX "backup_job_uuid" ON "backup_job" ("uuid");
CREATE INDEX "backup_job_plan_id" ON "backup_job" ("plan_id");
CREATE TABLE "cloud_backup_plan" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "destination" TEXT NOT NULL, "repository_id" VARCHAR(255) NOT NULL, "is_encrypted" BOOLEAN NOT NULL, "sealed_access" TEXT NOT NULL, "warning" TEXT NOT NULL, "settings" TEXT NOT NULL, "is_paused" BOOLEAN NOT NULL, "counted_from" REAL NOT NULL, "succeeded_at" REAL NOT NULL, "created_at" REAL NOT NULL);
CREATE TABLE "restore_point" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "plan_id" VARCHAR(255) NOT NULL, "backup" VARCHAR(255) NOT NULL, "made_at" REAL NOT NULL, "server_id" VARCHAR(255) NOT NULL, "name" TEXT NOT NULL, "devices" TEXT NOT NULL, "test_result" VARCHAR(255) NOT NULL, "test_detail" TEXT NOT NULL, "tested_at" REAL);
CREATE INDEX "restore_point_plan_id" ON "restore_point" ("plan_id");
CREATE INDEX "restore_point_server_id" ON "restore_point" ("server_id");
