ALTER TABLE "console_token" ADD COLUMN "access" TEXT;
