ALTER TABLE "volume" ADD COLUMN "name_id" VARCHAR(255);
ALTER TABLE "volume" ADD COLUMN "migration_status" VARCHAR(255);
ALTER TABLE "volume_attachment" ADD COLUMN "replaces" VARCHAR(255);
