CREATE TABLE "image_task" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "image_id" VARCHAR(255) NOT NULL, "type" VARCHAR(255) NOT NULL, "status" VARCHAR(255) NOT NULL, "owner" VARCHAR(255) NOT NULL, "user_id" VARCHAR(255) NOT NULL, "request_id" VARCHAR(255) NOT NULL, "input" TEXT NOT NULL, "message" TEXT NOT NULL, "created_at" REAL NOT NULL, "updated_at" REAL NOT NULL);
CREATE INDEX "image_task_image_id" ON "image_task" ("image_id");
CREATE INDEX "image_task_status" ON "image_task" ("status");
CREATE INDEX "image_task_owner" ON "image_task" ("owner");
CREATE INDEX "image_task_created_at_id" ON "image_task" ("created_at", "id");
