ALTER TABLE "volume" ADD COLUMN "lun" VARCHAR(255);
ALTER TABLE "volume" ADD COLUMN "lun_sessions" TEXT;
