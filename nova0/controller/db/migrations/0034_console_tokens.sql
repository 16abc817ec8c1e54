CREATE TABLE "console_token" ("digest" VARCHAR(255) NOT NULL PRIMARY KEY, "server_id" VARCHAR(255) NOT NULL, "kind" VARCHAR(255) NOT NULL, "client" VARCHAR(255) NOT NULL, "expires_at" REAL NOT NULL);
CREATE INDEX "console_token_server_id" ON "console_token" ("server_id");
CREATE INDEX "console_token_expires_at" ON "console_token" ("expires_at");
