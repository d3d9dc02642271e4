-- Raises an error if a publication would send the new column named in mark to its subscribers, because replication
-- stops on a subscriber that lacks the column. Call it before adding that column to the table.
CREATE OR REPLACE FUNCTION weir.refuse_published(relation regclass, mark name)
 RETURNS void
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    published record;
BEGIN
    WITH RECURSIVE family (id) AS (
        SELECT relation::oid UNION SELECT inhrelid FROM pg_inherits JOIN family ON inhparent = id
    ), sent AS (
        SELECT p.pubname, c.oid::regclass AS id,
               -- The SQL that publishes only the other columns, where that is possible. A column list must cover the
               -- replica identity, or updates fail. So it is impossible with REPLICA IDENTITY FULL, which includes the
               -- new column, and if the key has a generated column, which the list leaves out.
               CASE WHEN r.oid IS NOT NULL AND c.relkind = 'r' AND c.relreplident <> 'f'
                     AND NOT EXISTS (SELECT FROM pg_publication_namespace WHERE pnpubid = p.oid)
                     AND NOT EXISTS (SELECT FROM pg_index i JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = ANY (i.indkey)
                                      WHERE i.indrelid = c.oid AND (i.indisprimary OR i.indisreplident) AND a.attgenerated <> '')
                    THEN format('ALTER PUBLICATION %1$I DROP TABLE ONLY %2$s; ALTER PUBLICATION %1$I ADD TABLE ONLY %2$s (%3$s)%4$s;', p.pubname, c.oid::regclass,
                                (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute
                                  WHERE attrelid = c.oid AND attnum > 0 AND attname = ANY (t.attnames) AND attname <> mark AND attgenerated = ''),
                                ' WHERE (' || t.rowfilter || ')') END AS listing
          FROM pg_publication p
          JOIN pg_publication_tables t USING (pubname)
          JOIN pg_namespace n ON n.nspname = t.schemaname
          JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename
          LEFT JOIN pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = c.oid
         WHERE p.pubname <> 'weir' AND (r.prattrs IS NULL OR mark = ANY (t.attnames))
           AND (c.oid IN (TABLE family) OR c.oid IN (SELECT pg_partition_ancestors(relation)))
    )
    SELECT string_agg(DISTINCT quote_ident(pubname), ', ') AS names,
           CASE WHEN count(listing) = count(*) THEN string_agg(listing, ' ' ORDER BY pubname, id) END AS listings
      INTO published
      FROM sent;
    IF published.names IS NOT NULL THEN
        RAISE EXCEPTION E'% is in the publication %, and a subscriber stops if it lacks the column %.\nAdd it on each subscriber:\n  %', relation, published.names, mark,
            format('ALTER TABLE %s ADD COLUMN %I xid8;', relation, mark)
            || coalesce(E'\nOr publish only the other columns, and add future ones to this list yourself:\n  BEGIN; ' || published.listings || ' COMMIT;', '')
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$function$;
