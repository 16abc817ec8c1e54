CREATE TABLE "note" (
    "id" VARCHAR(255) NOT NULL PRIMARY KEY,
    "project_id" VARCHAR(255) NOT NULL,
    "title" VARCHAR(255) NOT NULL,
    "created_at" REAL NOT NULL
);
CREATE INDEX "note_project_id" ON "note" ("project_id");
