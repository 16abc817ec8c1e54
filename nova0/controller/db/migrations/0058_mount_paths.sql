ALTER TABLE "volume_attachment" ADD COLUMN "path" VARCHAR(255) NOT NULL DEFAULT '';
UPDATE "volume_attachment" SET "path" = COALESCE((SELECT "value" FROM "instance_metadata" WHERE "owner" = "volume_attachment"."server_id" AND "key" = 'nova0:mount:' || "volume_attachment"."tag"), '') WHERE "tag" IS NOT NULL;
