-- Every release joins with INSERT ... ON CONFLICT DO UPDATE SET version, which fires this even without a conflict.
CREATE TRIGGER refuse_earlier_release BEFORE UPDATE OF version ON weir.relays FOR EACH STATEMENT
        WHEN (current_setting('weir.packs', true) IS DISTINCT FROM 'known')
        EXECUTE FUNCTION weir.refuse_earlier_release();
