ALTER TABLE "identity_provider" ADD COLUMN "max_session_age" INTEGER;
ALTER TABLE "external_account" ADD COLUMN "signed_in_at" REAL NOT NULL DEFAULT 0.0;
UPDATE "external_account" SET "signed_in_at" = "as_of";
ALTER TABLE "user" ADD COLUMN "policy_name" VARCHAR(255);
CREATE INDEX "user_policy_name" ON "user" ("policy_name");
