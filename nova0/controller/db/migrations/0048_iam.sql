CREATE TABLE "iam_entity" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "project_id" VARCHAR(255) NOT NULL, "kind" VARCHAR(255) NOT NULL, "folded" VARCHAR(255) NOT NULL, "name" VARCHAR(255) NOT NULL, "data" TEXT NOT NULL, "created_at" REAL NOT NULL);
CREATE UNIQUE INDEX "iam_entity_project_id_kind_folded" ON "iam_entity" ("project_id", "kind", "folded");
