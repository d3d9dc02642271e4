-- +goose Up

-- The mappings of features to meters under which relays have claimed items: a row for each feature of each distinct
-- mapping. An item stays with the meter of its first attempt, whatever the settings say later.
CREATE TABLE weir.mappings (
    exporter  text COLLATE "C" NOT NULL,
    feature   text COLLATE "C" NOT NULL,
    id        bigint NOT NULL,                    -- a digest of the whole mapping, so it is the same in every database
    versions  text[] NOT NULL,                    -- the mapping versions of the items that it sends
    rule      jsonb NOT NULL,                     -- the meter, and whatever else the exporter needs to send the feature
    stored_at timestamptz NOT NULL DEFAULT now(), -- when the first relay began to claim under it
    used_at   timestamptz NOT NULL DEFAULT now(), -- when the latest one did

    CONSTRAINT mappings_pkey PRIMARY KEY (exporter, feature, id)
);

ALTER TABLE weir.deliveries
    ADD COLUMN mapping_id bigint; -- weir.mappings.id, set and cleared with first_attempt_at; NULL if none was noted

-- +goose StatementBegin
-- The rule by which a lane has sent a feature: that of the noted mapping. Without one it is a guess: the mapping that was
-- in use at the moment, or else the first that was stored. Only mappings that accept the version count, if one is given.
CREATE FUNCTION weir.feature_rule(lane text, feature_name text, version text, noted bigint, moment timestamptz)
RETURNS TABLE (rule jsonb) LANGUAGE sql STABLE ROWS 1 AS $$
SELECT coalesce(
       (SELECT m.rule FROM weir.mappings m
         WHERE (m.exporter, m.feature, m.id) = (lane, feature_name, noted) AND version = ANY (m.versions)),
       (SELECT m.rule FROM weir.mappings m
         WHERE (m.exporter, m.feature) = (lane, feature_name) AND (version = ANY (m.versions)) IS NOT FALSE
         ORDER BY CASE WHEN m.used_at <= moment THEN m.used_at WHEN m.stored_at <= moment THEN m.stored_at END DESC NULLS LAST,
                  m.stored_at, m.id
         LIMIT 1))
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.feature_rule FROM PUBLIC;
