ALTER TABLE "operation" ADD COLUMN "subject_kind" VARCHAR(255) NOT NULL DEFAULT 'server';
ALTER TABLE "operation" ADD COLUMN "supersedes" BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE "operation" ADD COLUMN "parent" VARCHAR(255);
ALTER TABLE "operation" ADD COLUMN "waits_for" VARCHAR(255);
ALTER TABLE "operation" ADD COLUMN "undo" TEXT NOT NULL DEFAULT '[]';
ALTER TABLE "operation" ADD COLUMN "cancel" TEXT;
-- only on sqlite
UPDATE "operation" SET "supersedes" = 1 WHERE "kind" = 'delete' OR ("kind" = 'reboot' AND "data" LIKE '%"hard":true%');
-- only on sqlite
UPDATE "operation" SET "state" = 'ready' WHERE "state" = 'running';
CREATE INDEX "operation_waits_for" ON "operation" ("waits_for");
CREATE UNIQUE INDEX "operation_at_work" ON "operation" ("subject") WHERE "state" IN ('running', 'undoing');
CREATE TABLE "debt" ("id" INTEGER NOT NULL PRIMARY KEY, "host" VARCHAR(255) NOT NULL, "method" VARCHAR(255) NOT NULL, "arguments" TEXT NOT NULL, "created_at" REAL NOT NULL);
CREATE INDEX "debt_host" ON "debt" ("host");
ALTER TABLE "claim" ADD COLUMN "purpose" VARCHAR(255) NOT NULL DEFAULT 'run';
DROP INDEX "claim_instance_uuid";
CREATE INDEX "claim_instance_uuid" ON "claim" ("instance_uuid");
CREATE UNIQUE INDEX "claim_instance_uuid_host_purpose" ON "claim" ("instance_uuid", "host", "purpose");
