ALTER TABLE weir.outbox ADD COLUMN IF NOT EXISTS due_at timestamp with time zone;
