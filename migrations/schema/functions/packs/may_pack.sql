-- Returns the time of an item's usage if it may be packed, or else no row. Stripe drops a repeat and takes a cancellation
-- for a day, so the item must be finished for two.
--
-- The few items that people or rules go back to stay as they are: cancellations, carries, replacements, those that the
-- provider had already and that aren't confirmed, and those that stand for merged ones. So do a meter's events while
-- weir.two_ways asks about them, since weir.match_ways needs their transactions. And the oldest item stays if it tells
-- that the database is from a release which removed nothing.
CREATE OR REPLACE FUNCTION weir.may_pack(item_id bigint, subject_kind text, payload jsonb, inserted_at timestamp with time zone, state text, accepted_at timestamp with time zone, provider_ref text)
 RETURNS SETOF timestamp with time zone
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT used_at
  FROM (SELECT weir.used_at(payload) OFFSET 0) u (used_at)
 WHERE greatest(inserted_at, accepted_at, coalesce(used_at, 'infinity')) < now() - interval '48 hours'
   AND (state = 'confirmed' OR state = 'accepted' AND starts_with(provider_ref, 'duplicate') IS NOT TRUE)
   AND subject_kind NOT IN ('adjustment', 'carry', 'threshold')
   AND payload ? 'value'
   AND octet_length(payload::text) <= 16384
   AND NOT EXISTS (SELECT FROM weir.packs k WHERE k.id = item_id OFFSET 0) -- weir.unpack has taken it out of that pack
   AND NOT EXISTS (SELECT FROM weir.operations p WHERE p.item_id = may_pack.item_id AND p.action = 'replace' OFFSET 0)
   AND (subject_kind <> 'window' OR NOT EXISTS (SELECT FROM weir.merged_items m WHERE m.id = item_id OFFSET 0))
   AND (NOT EXISTS (SELECT FROM weir.two_ways WHERE since IS NOT NULL) OR NOT EXISTS (
        SELECT FROM weir.two_ways t JOIN weir.meters m USING (meter)
         WHERE t.since <= may_pack.inserted_at + interval '1 minute'
           AND (m.payload ->> 'feature' = may_pack.payload ->> 'feature'
                OR coalesce(m.payload ->> 'meter', m.meter) = may_pack.payload ->> 'meter')
        OFFSET 0))
   AND item_id IS DISTINCT FROM (SELECT CASE WHEN d.inherited THEN d.id END FROM weir.deliveries d ORDER BY d.id LIMIT 1)
$function$;
