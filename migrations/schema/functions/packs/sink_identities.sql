-- Moves some nodes of a full level of weir.packed_identities into the next level, and reports whether there were any.
--
-- Identities are hashes, so a level's nodes fill alike, and its last one stands for all. That one is moved last.
CREATE OR REPLACE FUNCTION weir.sink_identities()
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    full_level integer; -- its number of bits
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended('weir.packs', 0));
    SELECT max(bits)
      INTO full_level
      FROM generate_series(6, 27, 3) bits
     WHERE (SELECT length(entries) FROM weir.packed_identities WHERE node = (2 << bits) - 1) > 18 * 128;
    IF full_level IS NULL THEN
        RETURN false;
    END IF;
    -- The first levels are filled again within minutes, so their nodes stay: an empty version hides all the dead ones.
    WITH taken AS MATERIALIZED (
        SELECT node, entries FROM weir.packed_identities
         WHERE node >= 1 << full_level AND node < 2 << full_level AND length(entries) > 0
         ORDER BY node
         LIMIT 256
    ), emptied AS (
        UPDATE weir.packed_identities SET entries = '', version = version + 1
         WHERE full_level <= 12 AND node = ANY (ARRAY(SELECT node FROM taken))
    ), deleted AS (
        DELETE FROM weir.packed_identities WHERE full_level > 12 AND node = ANY (ARRAY(SELECT node FROM taken))
    )
    INSERT INTO weir.packed_identities AS known (node, entries)
    SELECT weir.identity_leaf(entry) >> (27 - full_level), string_agg(entry, '' ORDER BY place)
      FROM (SELECT entries || '' AS entries FROM taken OFFSET 0) t, -- unpacked once, if Postgres has compressed it
           LATERAL (SELECT place, substr(entries, place, 18) AS entry FROM generate_series(1, length(entries), 18) place OFFSET 0) e
     GROUP BY 1
     ORDER BY 1
        ON CONFLICT (node) DO UPDATE SET entries = excluded.entries || known.entries, version = known.version + 1;
    RETURN true;
END
$function$;
