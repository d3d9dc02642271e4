-- The time after which a move that locks its first row now begins no other. The rest of a quarter of a second is for the
-- outbox's triggers, the marks and the commit.
CREATE OR REPLACE FUNCTION weir.move_deadline()
 RETURNS timestamp with time zone
 LANGUAGE sql
RETURN (clock_timestamp() + '00:00:00.125'::interval);
