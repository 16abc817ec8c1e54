CREATE TABLE "balancer_certificate" ("balancer_id" VARCHAR(255) NOT NULL, "kind" VARCHAR(255) NOT NULL, "reference" VARCHAR(255) NOT NULL, "sealed" TEXT NOT NULL, PRIMARY KEY ("balancer_id", "kind", "reference"));
CREATE TABLE "balancer_part" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "kind" VARCHAR(255) NOT NULL, "balancer_id" VARCHAR(255) NOT NULL, "parent_id" VARCHAR(255) NOT NULL, "project_id" VARCHAR(255) NOT NULL, "settings" TEXT NOT NULL, "revision" INTEGER NOT NULL, "created_at" REAL NOT NULL, "updated_at" REAL NOT NULL);
CREATE INDEX "balancer_part_balancer_id" ON "balancer_part" ("balancer_id");
CREATE INDEX "balancer_part_project_id" ON "balancer_part" ("project_id");
CREATE TABLE "balancer_profile" ("kind" VARCHAR(255) NOT NULL, "id" VARCHAR(255) NOT NULL, "settings" TEXT NOT NULL, PRIMARY KEY ("kind", "id"));
CREATE TABLE "balancer" ("id" VARCHAR(255) NOT NULL PRIMARY KEY, "project_id" VARCHAR(255) NOT NULL, "settings" TEXT NOT NULL, "vip_port_id" VARCHAR(255) NOT NULL, "own_subnets" TEXT NOT NULL, "host" VARCHAR(255) NOT NULL, "standby" VARCHAR(255) NOT NULL, "stranded" TEXT NOT NULL, "revision" INTEGER NOT NULL, "applied" INTEGER NOT NULL, "fault" TEXT NOT NULL, "healthy" TEXT NOT NULL, "counted_since" INTEGER NOT NULL, "counters" TEXT NOT NULL, "statistics" TEXT NOT NULL, "created_at" REAL NOT NULL, "updated_at" REAL NOT NULL);
CREATE INDEX "balancer_project_id" ON "balancer" ("project_id");
CREATE INDEX "balancer_host" ON "balancer" ("host");
