-- T0 and T0q for each row that weir.stage() can't simply insert. It returns the row for weir.outbox, or NULL to leave it out.
--
-- The unique index deliveries_identity_idx finds repeats, and makes two transactions with one identity wait for each other.
-- A repeat with another payload raises an error, unless omit_repeat is true. An exact repeat gets the primary key of the item
-- that it repeats: so a plain INSERT fails, and ON CONFLICT DO NOTHING skips the row.
--
-- The claim stops a repeat that can't be seen here: see weir.repeat_reason().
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
    -- Under SERIALIZABLE, a search locks a page of the index, and unrelated producers then fail each other. So there it
    -- waits until an INSERT has shown that the identity may be taken.
    searches        boolean := NOT is_serializable;
    collisions      integer := 0;
    earlier         weir.outbox;
    packed          record;
    is_staged       boolean;
    taken_hash      bigint;
BEGIN
    LOOP
        -- An item that is being packed is found by one of the two searches, because they run in this order.
        IF searches THEN
            SELECT o.id, o.inserted_at, o.payload
              INTO earlier.id, earlier.inserted_at, earlier.payload
              FROM weir.by_identity(item.identity) o
             ORDER BY o.payload <> item.payload
             LIMIT 1;
        END IF;
        IF may_be_packed AND earlier.payload IS DISTINCT FROM item.payload THEN
            SELECT id, payload INTO packed FROM weir.packed_twin(item.identity, item.payload)
             WHERE id <> item.id AND payload IS NOT NULL; -- weir.unpack brings an item back under its id
            IF FOUND AND (omit_repeat OR packed.payload = item.payload) THEN
                RETURN NULL;
            ELSIF FOUND THEN
                PERFORM weir.refuse_twin(packed.id, item.subject_ref, packed.payload, item.payload);
            END IF;
        END IF;
        IF earlier.id IS NOT NULL THEN
            IF omit_repeat THEN
                RETURN NULL;
            ELSIF earlier.payload <> item.payload THEN
                PERFORM weir.refuse_twin(earlier.id, item.subject_ref, earlier.payload, item.payload);
            ELSIF may_be_packed AND earlier.inserted_at < clock_timestamp() - interval '24 hours' THEN
                RETURN NULL; -- its primary key may be gone at any moment
            ELSIF (SELECT xmax <> '0' FROM weir.outbox WHERE id = earlier.id LIMIT 1) IS NOT FALSE THEN
                RETURN NULL; -- retention is removing it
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
            EXCEPTION WHEN serialization_failure THEN -- a relay may only have changed the state of an item that is visible
                is_staged := false;
            END;
        END IF;
        EXIT WHEN is_staged;
        -- The loop finds an item that has just been committed. If there is none, the id or the hash is another item's.
        IF searches AND NOT EXISTS (SELECT FROM weir.by_identity(item.identity)) THEN
            SELECT identity_hash INTO taken_hash FROM weir.deliveries WHERE id = item.id;
            IF NOT FOUND THEN
                collisions := collisions + 1;
            ELSIF taken_hash::numeric - hashtextextended(encode(item.identity, 'hex'), 0) BETWEEN 0 AND 3 THEN
                RETURN item; -- a restore of the data alone has brought the item's own delivery first
            ELSE
                item.id := weir.check_id(item.id, is_taken => true);
            END IF;
        END IF;
        searches := true;
    END LOOP;

    -- The snapshot may have an item that has been packed since. Only a search finds that, so it runs only if a pack may have
    -- been written meanwhile: each replaces the row of weir.announce().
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
