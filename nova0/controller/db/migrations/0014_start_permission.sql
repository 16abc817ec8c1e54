CREATE TABLE "start_permission" ("instance_uuid" VARCHAR(255) NOT NULL, "host" VARCHAR(255) NOT NULL, "until" REAL, "after" VARCHAR(255), "is_off" BOOLEAN NOT NULL DEFAULT FALSE, PRIMARY KEY ("instance_uuid", "host"));
-- only on sqlite
INSERT INTO "start_permission" ("instance_uuid", "host", "until") SELECT "uuid", "host", "host_leased_until" FROM "instance" WHERE "host" IS NOT NULL AND "host_leased_until" IS NOT NULL;
ALTER TABLE "instance" DROP COLUMN "host_leased_until";
