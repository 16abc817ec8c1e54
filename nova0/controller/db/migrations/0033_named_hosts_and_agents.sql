ALTER TABLE "port" ADD COLUMN "named_host" VARCHAR(255) NOT NULL DEFAULT '';
CREATE TABLE "network_agent" ("host" VARCHAR(255) NOT NULL PRIMARY KEY, "description" TEXT, "admin_state_up" BOOLEAN NOT NULL);
