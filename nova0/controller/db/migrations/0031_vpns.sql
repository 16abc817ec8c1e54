CREATE TABLE "vpn_client" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "vpn_id" VARCHAR(255) NOT NULL, "name" VARCHAR(255) NOT NULL, "public_key" VARCHAR(255) NOT NULL, "address" VARCHAR(255) NOT NULL, "created_at" REAL NOT NULL);
CREATE UNIQUE INDEX "vpn_client_vpn_id_address" ON "vpn_client" ("vpn_id", "address");
CREATE TABLE "vpn" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "project_id" VARCHAR(255) NOT NULL, "network_id" VARCHAR(255) NOT NULL, "port_id" VARCHAR(255) NOT NULL, "host" VARCHAR(255) NOT NULL, "listen_port" INTEGER NOT NULL, "revision" INTEGER NOT NULL, "applied" INTEGER NOT NULL, "public_key" VARCHAR(255), "error" TEXT NOT NULL, "created_at" REAL NOT NULL);
CREATE INDEX "vpn_project_id" ON "vpn" ("project_id");
CREATE UNIQUE INDEX "vpn_port_id" ON "vpn" ("port_id");
CREATE UNIQUE INDEX "vpn_host_listen_port" ON "vpn" ("host", "listen_port");
