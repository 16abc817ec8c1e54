ALTER TABLE "network" ADD COLUMN "physical_network" VARCHAR(255);
ALTER TABLE "network" ADD COLUMN "vlan" INTEGER NOT NULL DEFAULT 0;
CREATE UNIQUE INDEX "network_physical_network_vlan" ON "network" ("physical_network", "vlan");
