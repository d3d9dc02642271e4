ALTER TABLE weir.outbox_tables ADD COLUMN IF NOT EXISTS origin text;
