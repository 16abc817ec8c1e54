ALTER TABLE "host" ADD COLUMN "service_version" INTEGER NOT NULL DEFAULT 0;
CREATE INDEX "host_service_version" ON "host" ("service_version");
