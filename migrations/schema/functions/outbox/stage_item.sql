-- The slow path of weir.stage() (T0 and T0q), for rows that it can't simply insert. It returns the row to insert into
-- weir.outbox, or NULL to skip it.
--
-- The unique index deliveries_identity_idx detects duplicates. If two transactions enqueue the same identity, it makes
-- the second wait for the first. If omit_repeat is true, any duplicate is skipped. Otherwise a duplicate with a
-- different payload raises an error, and an exact duplicate gets the primary key of the existing item: so a plain
-- INSERT fails, and ON CONFLICT DO NOTHING skips the row.
--
-- A duplicate that can't be detected here is caught when it is claimed: see weir.repeat_reason().
CREATE OR REPLACE FUNCTION weir.stage_item(item weir.outbox, omit_repeat boolean, may_be_old boolean)
 RETURNS weir.outbox
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    is_serializable boolean := current_setting('transaction_isolation') = 'serializable';
    may_be_packed   boolean := may_be_old AND weir.used_at(item.payload) < clock_timestamp() - interval '24 hours'
                               OR item.quarantine_reason IS NOT NULL;
    -- Under SERIALIZABLE, a search takes a predicate lock on a page of the index, which makes unrelated producers fail
    -- each other. So at that level, search only after an INSERT has shown that the identity may exist.
    searches        boolean := NOT is_serializable;
    collisions      integer := 0;
    earlier         weir.outbox;
    packed          record;
    is_staged       boolean;
    taken_hash      bigint;
BEGIN
    LOOP
        -- Search weir.outbox first, and the packed items second. In this order, one of the two finds an item that is
        -- being packed.
        IF searches THEN
            SELECT o.id, o.inserted_at, o.payload
              INTO earlier.id, earlier.inserted_at, earlier.payload
              FROM weir.by_identity(item.identity) o
             ORDER BY o.payload <> item.payload
             LIMIT 1;
        END IF;
        IF may_be_packed AND earlier.payload IS DISTINCT FROM item.payload THEN
            SELECT id, payload INTO packed FROM weir.packed_duplicate(item.identity, item.payload)
             WHERE id <> item.id AND payload IS NOT NULL; -- weir.unpack brings an item back under its id
            IF FOUND AND (omit_repeat OR packed.payload = item.payload) THEN
                RETURN NULL;
            ELSIF FOUND THEN
                PERFORM weir.refuse_changed_repeat(packed.id, item.subject_ref, packed.payload, item.payload);
            END IF;
        END IF;
        IF earlier.id IS NOT NULL THEN
            IF omit_repeat THEN
                RETURN NULL;
            ELSIF earlier.payload <> item.payload THEN
                PERFORM weir.refuse_changed_repeat(earlier.id, item.subject_ref, earlier.payload, item.payload);
            ELSIF may_be_packed AND earlier.inserted_at < clock_timestamp() - interval '24 hours' THEN
                RETURN NULL; -- the existing row may be packed at any moment, and then its key wouldn't conflict
            ELSIF (SELECT xmax <> '0' FROM weir.outbox WHERE id = earlier.id LIMIT 1) IS NOT FALSE THEN
                RETURN NULL; -- retention is removing the existing row
            END IF;
            item.id := earlier.id;
            item.inserted_at := earlier.inserted_at;
            RETURN item;
        END IF;

        IF searches THEN
            is_staged := weir.insert_delivery(item, collisions);
        ELSE
            BEGIN
                is_staged := weir.insert_delivery(item, collisions);
            EXCEPTION WHEN serialization_failure THEN -- the cause may be just a relay's update of a visible item
                is_staged := false;
            END;
        END IF;
        EXIT WHEN is_staged;
        -- The insert conflicted. If a duplicate has just been committed, the next round of the loop finds it. Otherwise
        -- another item has this id or this hash.
        IF searches AND NOT EXISTS (SELECT FROM weir.by_identity(item.identity)) THEN
            SELECT identity_hash INTO taken_hash FROM weir.deliveries WHERE id = item.id;
            IF NOT FOUND THEN
                collisions := collisions + 1;
            ELSIF taken_hash::numeric - hashtextextended(encode(item.identity, 'hex'), 0) BETWEEN 0 AND 3 THEN
                RETURN item; -- a data-only restore has already inserted this item's delivery row
            ELSE
                item.id := weir.check_id(item.id, is_taken => true);
            END IF;
        END IF;
        searches := true;
    END LOOP;

    -- Under SERIALIZABLE, the snapshot may still show a duplicate that has been packed since, and the insert didn't
    -- conflict with that one. Only a search finds it. Searches cause conflicts, so this one runs only if items may have
    -- been packed since the snapshot: each packing replaces the row that weir.announce() keeps in weir.removals.
    IF may_be_packed AND NOT searches THEN
        PERFORM FROM weir.by_identity(item.identity)
          WHERE EXISTS (SELECT FROM weir.packed_ids)
            AND NOT EXISTS (SELECT FROM weir.removals WHERE merged_in IS NOT NULL AND xmax = '0');
        IF FOUND THEN
            RAISE EXCEPTION 'weir.outbox: item % has been packed during this transaction', item.subject_ref
                USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
        END IF;
    END IF;
    RETURN item;
END
$function$;
