ALTER TABLE "image" ADD COLUMN "stores" VARCHAR(255) NOT NULL DEFAULT 'file';
ALTER TABLE "image" ADD COLUMN "location" TEXT;
CREATE TABLE "image_removal" ("id" INTEGER NOT NULL PRIMARY KEY, "image_id" VARCHAR(255) NOT NULL, "store" VARCHAR(255) NOT NULL);
CREATE UNIQUE INDEX "image_removal_image_id_store" ON "image_removal" ("image_id", "store");
