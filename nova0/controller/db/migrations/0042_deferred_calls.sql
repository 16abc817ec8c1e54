ALTER TABLE "debt" ADD COLUMN "topic" VARCHAR(255) NOT NULL DEFAULT 'compute';
CREATE UNIQUE INDEX "debt_exports" ON "debt" ("subject") WHERE "method" = 'set_exports';
INSERT INTO "debt" ("host", "topic", "method", "subject", "arguments", "created_at") SELECT '', 'volume', 'set_exports', "volume_id", '[]', 0 FROM "volume_export_debt";
DROP TABLE "volume_export_debt";
