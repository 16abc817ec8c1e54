-- A request about the present does not read the rows of deleted servers.
CREATE INDEX "instance_terminated" ON "instance" ("terminated_at", "uuid");
CREATE INDEX "instance_changed" ON "instance" (COALESCE("updated_at", "created_at"));
CREATE INDEX "past_instance_terminated_at_uuid" ON "past_instance" ("terminated_at", "uuid");
CREATE INDEX "operation_subject_kind_id" ON "operation" ("subject_kind", "id");
