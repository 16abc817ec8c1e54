CREATE TABLE "exposed_port" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "project_id" VARCHAR(255) NOT NULL, "server_id" VARCHAR(255) NOT NULL, "port" INTEGER NOT NULL, "host" VARCHAR(255) NOT NULL, "host_port" INTEGER NOT NULL, "created_at" REAL NOT NULL);
CREATE INDEX "exposed_port_project_id" ON "exposed_port" ("project_id");
CREATE INDEX "exposed_port_server_id" ON "exposed_port" ("server_id");
CREATE UNIQUE INDEX "exposed_port_host_host_port" ON "exposed_port" ("host", "host_port");
