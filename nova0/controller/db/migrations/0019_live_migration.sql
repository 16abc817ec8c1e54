ALTER TABLE "migration" ADD COLUMN "progress" TEXT;
ALTER TABLE "migration" ADD COLUMN "wish" VARCHAR(255);
