CREATE TABLE "alert_destination" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "name" VARCHAR(255) NOT NULL, "scheme" VARCHAR(255) NOT NULL, "sealed_url" TEXT NOT NULL, "heartbeat_s" INTEGER NOT NULL, "muted_until" REAL NOT NULL, "created_at" REAL NOT NULL);
CREATE UNIQUE INDEX "alert_destination_name" ON "alert_destination" ("name");
