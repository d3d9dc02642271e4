-- Fails if anything in the database is live, or was. It works on every version of the schema, and without one.
DO $$
DECLARE
    place record;
    live  boolean;
BEGIN
    FOR place IN
        SELECT c.oid::regclass AS relation, s.sign
          FROM (VALUES ('mode', $s$ mode = 'live' $s$),
                       ('destination', $s$ to_jsonb(destination) ->> 'mode' = 'live' $s$),
                       ('destinations', $s$ destinations <> '{}' $s$),
                       -- A lane without a mode may bill meters for real, although their items say test.
                       ('lanes', $s$ EXISTS (SELECT FROM jsonb_each(lanes) l
                                              WHERE l.value ->> 'mode' = 'live'
                                                 OR NOT l.value ? 'mode' AND l.value ->> 'type' <> 'null'
                                                AND to_jsonb(t) -> 'meters'
                                                    @> jsonb_build_array(jsonb_build_object('exporter', l.key))) $s$)
               ) s (name, sign)
          JOIN pg_attribute a ON a.attname = s.name
          JOIN pg_class c ON c.oid = a.attrelid AND c.relnamespace = to_regnamespace('weir') AND c.relkind = 'r'
         ORDER BY c.relpages, c.relname
    LOOP
        EXECUTE format('SELECT EXISTS (SELECT FROM %s t WHERE %s)', place.relation, place.sign) INTO live;
        IF live THEN
            RAISE EXCEPTION '% is no test database, so nothing was changed: the table % has signs of live billing. '
                            'Use another database for tests. If this one has only test data, drop it and create it '
                            'again, and then use only the mode ''test'' in items and settings',
                            current_database(), place.relation
                USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
    END LOOP;
END
$$
