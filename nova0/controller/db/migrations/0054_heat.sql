CREATE TABLE "heat_block" ("id" INTEGER NOT NULL PRIMARY KEY, "number" INTEGER NOT NULL, "data" TEXT NOT NULL);
CREATE UNIQUE INDEX "heat_block_number" ON "heat_block" ("number");
CREATE TABLE "heat_addon" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "secret" TEXT NOT NULL, "status" VARCHAR(255) NOT NULL, "error" TEXT NOT NULL);
CREATE TABLE "heat_stack" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "project_id" VARCHAR(255) NOT NULL, "is_purged" BOOLEAN NOT NULL);
CREATE INDEX "heat_stack_project_id" ON "heat_stack" ("project_id");
