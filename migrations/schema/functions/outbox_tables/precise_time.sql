-- Returns a row's creation time, or NULL if it is in whole seconds: two rows with the same key may share such a time.
CREATE OR REPLACE FUNCTION weir.precise_time(created_at timestamp with time zone)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE
RETURN NULLIF(created_at, date_trunc('second'::text, created_at));
