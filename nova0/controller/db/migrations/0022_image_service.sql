CREATE TABLE "image_task" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "image_id" VARCHAR(255) NOT NULL, "type" VARCHAR(255) NOT NULL, "status" VARCHAR(255) NOT NULL, "owner" VARCHAR(255) NOT NULL, "user_id" VARCHAR(255) NOT NULL, "request_id" VARCHAR(255) NOT NULL, "input" TEXT NOT NULL, "message" TEXT NOT NULL, "created_at" REAL NOT NULL, "updated_at" REAL NOT NULL);
CREATE INDEX "image_task_image_id" ON "image_task" ("image_id");
CREATE INDEX "image_task_status" ON "image_task" ("status");
CREATE INDEX "image_task_owner" ON "image_task" ("owner");
CREATE INDEX "image_task_created_at_id" ON "image_task" ("created_at", "id");
CREATE TABLE "metadef_namespace" ("id" INTEGER NOT NULL PRIMARY KEY, "namespace" VARCHAR(255) NOT NULL, "display_name" VARCHAR(255), "description" TEXT, "visibility" VARCHAR(255) NOT NULL, "protected" BOOLEAN NOT NULL, "owner" VARCHAR(255) NOT NULL, "properties" TEXT NOT NULL, "objects" TEXT NOT NULL, "tags" TEXT NOT NULL, "resource_type_associations" TEXT NOT NULL, "created_at" REAL NOT NULL, "updated_at" REAL NOT NULL);
CREATE UNIQUE INDEX "metadef_namespace_namespace" ON "metadef_namespace" ("namespace");
ALTER TABLE "image" ADD COLUMN "hash_algo" VARCHAR(255);
ALTER TABLE "image" ADD COLUMN "hash_value" VARCHAR(255);
