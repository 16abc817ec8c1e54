CREATE TABLE "port_binding" ("port_id" VARCHAR(255) NOT NULL, "host" VARCHAR(255) NOT NULL, "generation" INTEGER NOT NULL, "active" BOOLEAN NOT NULL, PRIMARY KEY ("port_id", "host")) WITHOUT ROWID;
CREATE INDEX "port_binding_host" ON "port_binding" ("host");
CREATE UNIQUE INDEX "port_binding_active" ON "port_binding" ("port_id") WHERE "active";
-- only on sqlite
INSERT INTO "port_binding" ("port_id", "host", "generation", "active") SELECT "port"."id", "port"."host", COALESCE("instance"."generation", 0), 1 FROM "port" LEFT JOIN "instance" ON "instance"."uuid" = "port"."device_id" WHERE "port"."host" IS NOT NULL;
-- only on sqlite
CREATE TRIGGER "port_unbound" AFTER DELETE ON "port" BEGIN DELETE FROM "port_binding" WHERE "port_id" = OLD."id"; END;
-- only on postgresql
ALTER TABLE "port_binding" ADD FOREIGN KEY ("port_id") REFERENCES "port" ON DELETE CASCADE;
DROP INDEX "port_host";
ALTER TABLE "port" DROP COLUMN "host";
