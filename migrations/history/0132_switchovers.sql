ALTER TABLE weir.home ADD COLUMN IF NOT EXISTS forked_after timestamp with time zone;
ALTER TABLE weir.relays ADD COLUMN IF NOT EXISTS complete_in text;
ALTER TABLE weir.relays ADD COLUMN IF NOT EXISTS came_from text;
