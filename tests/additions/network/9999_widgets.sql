CREATE TABLE "widget" (
    "id" VARCHAR(255) NOT NULL PRIMARY KEY,
    "name" VARCHAR(255) NOT NULL,
    "description" TEXT NOT NULL,
    "project_id" VARCHAR(255) NOT NULL,
    "size" INTEGER NOT NULL,
    "tags" TEXT NOT NULL,
    "revision" INTEGER NOT NULL,
    "created_at" REAL NOT NULL,
    "updated_at" REAL NOT NULL
);
CREATE INDEX "widget_project_id" ON "widget" ("project_id");
CREATE JOIN TABLE FOR LIST "widget"."tags" BY "id";
