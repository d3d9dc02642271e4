-- Compares an item of weir.items_sql with those that were made under its row's key before. It looks under each of
-- prefixes, and own_prefix is that of the present key_version. The verdict is:
--
--   same      one of them has its payload and its creation time. ONLY THIS LETS A ROW GO WITHOUT A NEW ITEM.
--   new       there is none, or each is of an earlier key_version and of another row: its time differs. Without two times
--             to compare, it is another row's unless the table marks its rows and the payloads are known to be equal.
--   doubtful  in every other case
--
-- A key's doubtful items have the references KEY#2, KEY#3 and so on. free_ref is the next one under own_prefix.
CREATE OR REPLACE FUNCTION weir.recognise_item(item record, own_prefix text, prefixes text[], marks boolean, OUT verdict text, OUT free_ref text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix    text;
    number    integer;
    reference text;
    wanted    bytea;
    known     record;
    same_time boolean; -- NULL unless both have one
BEGIN
    verdict := 'new';
    FOREACH prefix IN ARRAY prefixes LOOP
        number := 0;
        LOOP
            number := number + 1;
            reference := concat(prefix, substr(item.subject_ref, length(own_prefix) + 1), '#' || nullif(number, 1));
            wanted := weir.identity(item.tenant_key, item.subject_kind, reference, item.exporter, item.destination_account,
                                    item.mode, item.mapping_version);
            SELECT o.payload, o.row_created_at, o.due_at INTO known FROM weir.by_identity(wanted) o
             UNION ALL
            SELECT NULL, r.row_created_at, NULL FROM weir.removed_items r WHERE r.identity = wanted;
            IF NOT FOUND THEN -- If retention has removed a pack, only its identities are known.
                SELECT p.payload, p.row_created_at, NULL::timestamptz AS due_at
                  INTO known
                  FROM weir.packed_id(wanted) packed_id
                  LEFT JOIN weir.packed(ARRAY[packed_id]) p ON true
                 WHERE packed_id IS NOT NULL;
            END IF;
            IF NOT FOUND THEN
                EXIT WHEN number > 1;
                CONTINUE; -- KEY#2 may be doubtful because of another item of its row
            END IF;

            same_time := weir.precise_time(known.row_created_at) = weir.precise_time(item.row_created_at);
            IF known.row_created_at IS NULL AND known.due_at = weir.precise_time(item.row_created_at) THEN
                same_time := true; -- items of release 0.9.0 have no creation time, but many became due at that very time
            END IF;
            IF same_time AND known.payload = item.payload THEN
                verdict := 'same';
                RETURN;
            ELSIF prefix = own_prefix OR coalesce(same_time, marks AND known.payload = item.payload) THEN
                verdict := 'doubtful';
            END IF;
        END LOOP;
        IF prefix = own_prefix THEN
            free_ref := reference;
        END IF;
    END LOOP;
END
$function$;
