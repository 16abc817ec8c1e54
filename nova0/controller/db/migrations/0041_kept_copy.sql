CREATE TABLE "kept_copy" ("instance_uuid" VARCHAR(255) NOT NULL, "host" VARCHAR(255) NOT NULL, PRIMARY KEY ("instance_uuid", "host"));
