-- +goose Up

-- The provider may report an item as failed before weir has written down that it was accepted. Such a report waits in
-- weir.suspects; the transaction that accepts the item applies it (T10), whichever relay that is, and whatever else it is
-- set to do. Only an UPDATE that sets accepted_at comes here, and mostly finds nothing in an index that is empty.
-- +goose StatementBegin
CREATE FUNCTION weir.apply_reports() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    named bytea[];
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.apply_reports() is for weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    named := ARRAY(SELECT s.identity FROM weir.suspects s WHERE s.identity IS NOT NULL AND s.settled_at IS NULL);
    IF named = '{}' THEN
        RETURN NULL;
    END IF;
    -- Whoever holds a row does the same with it: nobody waits here.
    WITH late AS MATERIALIZED (
        SELECT d.id, (SELECT min(s.detail) FROM weir.suspects s WHERE s.identity = o.identity AND s.settled_at IS NULL) AS detail
          FROM weir.outbox o
          JOIN weir.deliveries d ON d.id = o.id
         WHERE o.identity = ANY (named)
           AND d.state = 'accepted'
         ORDER BY d.id
           FOR UPDATE OF d SKIP LOCKED
    )
    UPDATE weir.deliveries d
       SET state = 'rejected',
           from_state = 'accepted',
           last_error = l.detail
      FROM late l
     WHERE d.id = l.id
       AND d.state = 'accepted';
    WITH over AS MATERIALIZED (
        SELECT s.id
          FROM weir.suspects s
          JOIN weir.outbox o ON o.identity = s.identity
          JOIN weir.deliveries d ON d.id = o.id
         WHERE s.identity = ANY (named)
           AND s.settled_at IS NULL
           AND d.state IN ('rejected', 'confirmed')
         ORDER BY s.id
           FOR UPDATE OF s SKIP LOCKED
    )
    UPDATE weir.suspects s
       SET settled_at = clock_timestamp()
      FROM over
     WHERE s.id = over.id;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.apply_reports() FROM PUBLIC;
CREATE INDEX suspects_named_idx ON weir.suspects (identity) WHERE identity IS NOT NULL AND settled_at IS NULL;
CREATE TRIGGER reported AFTER UPDATE OF accepted_at ON weir.deliveries
    FOR EACH STATEMENT EXECUTE FUNCTION weir.apply_reports();
-- Those that wait already: an UPDATE of no row has them looked at.
UPDATE weir.deliveries SET accepted_at = accepted_at WHERE false;

-- Which meters a lane has asked the provider about, and when: whoever asks next begins with the one that has waited
-- longest.
CREATE TABLE weir.polls (
    exporter text NOT NULL,
    meter    text NOT NULL,                                  -- the provider's id
    asked_at timestamptz NOT NULL DEFAULT '-infinity',
    page     text NOT NULL DEFAULT '',                       -- the next page of an answer that isn't read to its end

    CONSTRAINT polls_pkey PRIMARY KEY (exporter, meter)
);

-- What the provider's sums proved of uncertain items when a person looked: what they saw is what --yes does, item by item,
-- also where it was interrupted.
CREATE TABLE weir.proofs (
    preview     text NOT NULL,                               -- the token that the person was shown
    item_id     bigint NOT NULL,
    lease_token bigint NOT NULL,
    identity    bytea NOT NULL,
    to_state    text NOT NULL,
    why         text NOT NULL,
    made_at     timestamptz NOT NULL DEFAULT clock_timestamp(),

    CONSTRAINT proofs_pkey PRIMARY KEY (preview, item_id),
    CONSTRAINT proofs_to_state_check CHECK (to_state IN ('accepted', 'pending', 'rejected'))
);

-- The accepted items that wait for evidence, by bucket, so that a pass reads those that it compares and no others. What is
-- here is looked up in weir.deliveries before it is believed. Rows with an empty meter hold items that the lane, as it was
-- configured when it looked, would not send.
CREATE TABLE weir.awaiting (
    id       bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    exporter text NOT NULL,
    mode     text NOT NULL,
    meter    text NOT NULL,                                  -- its event name
    customer text NOT NULL,
    hour     timestamptz NOT NULL,
    oldest   timestamptz NOT NULL,                           -- when the first of them was accepted
    items    bigint[] NOT NULL                               -- weir.deliveries.id
);
CREATE INDEX awaiting_bucket_idx ON weir.awaiting (exporter, mode, meter, customer, hour);
ALTER TABLE weir.reconcilers ADD COLUMN seen_until timestamptz NOT NULL DEFAULT '0001-01-01 00:00:00+00'; -- accepted_at up to which weir.awaiting holds them

-- What people took for known of the provider's numbers: what it added to weir.buckets, and how that is taken back.
CREATE TABLE weir.acknowledgements (
    id          bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    at          timestamptz NOT NULL DEFAULT clock_timestamp(),
    actor       text NOT NULL,
    reason      text NOT NULL,
    exporter    text NOT NULL,
    mode        text NOT NULL,
    meter       text NOT NULL,
    customer    text NOT NULL,
    hour        timestamptz NOT NULL,
    expected    numeric NOT NULL,                            -- by what weir had sent
    found       numeric NOT NULL,                            -- in the provider's books
    events      bigint NOT NULL,                             -- added to the bucket, as value is
    value       numeric NOT NULL,
    last_at     timestamptz,                                 -- the bucket's latest value afterwards,
    last_value  numeric,
    was_at      timestamptz,                                 -- and before
    was_value   numeric,
    undone_at   timestamptz,
    undone_by   text,
    undo_reason text,

    CONSTRAINT acknowledgements_actor_check CHECK (actor <> ''),
    CONSTRAINT acknowledgements_reason_check CHECK (reason <> ''),
    CONSTRAINT acknowledgements_undone_check CHECK ((undone_at IS NULL) = (undone_by IS NULL)
                                                    AND (undone_at IS NULL) = (undo_reason IS NULL))
);
