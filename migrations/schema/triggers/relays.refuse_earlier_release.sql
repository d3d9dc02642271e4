-- Every release joins with INSERT ... ON CONFLICT DO UPDATE SET version, which fires this even without a conflict.
-- A relay sets weir.schema to the oldest version whose relays it can work beside.
CREATE TRIGGER refuse_earlier_release BEFORE UPDATE OF version ON weir.relays FOR EACH STATEMENT
        WHEN (current_setting('weir.schema', true) IS DISTINCT FROM '156')
        EXECUTE FUNCTION weir.refuse_earlier_release();
