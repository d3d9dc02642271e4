-- Is step 1 of weir.measure_change: it says what tells how a summed event was billed.
--
--   shares   weir.row_shares has all of the row's usage
--   reading  beyond its shares, the row was billed as original reads
--   amount   the same, but the tenant of that time isn't known
--   none     earlier settings have billed the row, and weir can't tell how much
--
-- original is the row before its change, as read by billed_by, the settings of its time. old is the same by today's.
-- The row's shares add up to shared, and has_whole_share says whether one of them is marked as whole.
CREATE OR REPLACE FUNCTION weir.evidence_of_bill(m weir.followed_meters, billed_by weir.followed_meters, old weir.reading, original weir.reading, predates boolean, expired boolean, has_whole_share boolean, shared numeric)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
AS $function$
DECLARE
    price_varies    boolean := weir.varies(billed_by.mapping);
    usage_is_shared boolean; -- after new settings, weir.measure_changes has turned the row's kept usage into shares
    new_unit        boolean; -- the earlier settings read 5,000 where today's read 5: the column may have been rescaled
    even_older      boolean; -- than the earlier settings, too
    shared_at_birth boolean; -- the settings that billed the row have noted a share for all of its usage
BEGIN
    usage_is_shared := (predates OR old.at < m.remapped_at) AND (has_whole_share OR coalesce(original.at, old.at) >= m.shared_from);
    new_unit := nullif(original.value, 0) / nullif(old.value, 0) NOT BETWEEN 0.02 AND 50;
    even_older := original.at < (m.earlier ->> 'remapped_at')::timestamptz;
    shared_at_birth := price_varies AND (old.at >= billed_by.mapped_from OR billed_by.mapped_from = billed_by.began);
    RETURN CASE
        -- Without a primary key, rows of the same time have one key, so the shares may be those of several.
        WHEN usage_is_shared AND expired IS NOT TRUE AND (weir.has_primary_key(m) OR shared = original.value) THEN 'shares'
        WHEN predates AND (original.at IS NULL OR NOT weir.measurable(original, lenient => true)) THEN 'none'
        WHEN predates AND (expired OR usage_is_shared OR even_older OR new_unit) THEN 'none'
        WHEN shared_at_birth AND NOT expired THEN 'shares'
        WHEN expired OR price_varies THEN 'amount'
        WHEN NOT predates AND weir.has_lookup(m.mapping ->> 'tenant') THEN 'amount'
        ELSE 'reading' END;
END
$function$;
