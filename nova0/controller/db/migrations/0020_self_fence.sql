ALTER TABLE "host" ADD COLUMN "self_fence" TEXT;
ALTER TABLE "host" ADD COLUMN "lease_renewed_at" REAL;
