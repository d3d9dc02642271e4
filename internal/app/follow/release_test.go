package follow

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

var againstRelease = flag.Bool("against-release", false, "check each call of weir.measure_change against release 0.6.0")

// shadowSQL makes weir.measure_change fail unless it returns and writes the same as weir.released_measure_change.
const shadowSQL = `
ALTER FUNCTION weir.measure_change RENAME TO present_measure_change;
CREATE FUNCTION weir.written() RETURNS text LANGUAGE sql AS $$
SELECT concat((SELECT array_agg(s::text ORDER BY s::text) FROM weir.row_shares s),
              (SELECT array_agg(concat(reason, usage) ORDER BY reason, usage::text) FROM weir.waiting_usage),
              (SELECT count(*) FROM weir.usage))$$;
CREATE FUNCTION weir.measure_change(m weir.followed_meters, w weir.waiting_usage) RETURNS weir.reading[] LANGUAGE plpgsql AS $$
DECLARE
    want text;
    bill weir.reading[];
BEGIN
    BEGIN
        want := concat('bill ', weir.released_measure_change(m, w));
        want := want || weir.written();
        RAISE SQLSTATE 'WR999';
    EXCEPTION WHEN SQLSTATE 'WR999' THEN
    END;
    bill := weir.present_measure_change(m, w);
    IF concat('bill ', bill, weir.written()) <> want THEN
        RAISE EXCEPTION 'got % %, want %, for % and %', bill, weir.written(), want, w, m;
    END IF;
    RETURN bill;
END$$`

func (a *app) shadowWithRelease() {
	migration, err := os.ReadFile("../../../migrations/history/0086_triggers.sql")
	a.must(err)
	definition := regexp.MustCompile(`(?s)CREATE OR REPLACE FUNCTION weir.measure_change\(.*?\n\$function\$;`).Find(migration)
	a.exec(strings.Replace(string(definition), "weir.measure_change(", "weir.released_measure_change(", 1))
	a.exec(shadowSQL)
}

// randomChangesSQL also tries states that the stories are unlikely to reach. It returns each outcome that it has seen.
const randomChangesSQL = `
CREATE FUNCTION pick(VARIADIC anycompatiblearray) RETURNS anycompatible LANGUAGE sql
    AS 'SELECT $1[1 + floor(random() * cardinality($1))::int]';
CREATE FUNCTION some_time() RETURNS timestamptz LANGUAGE sql
    AS $$SELECT now() - pick(interval '0', '0', '0', '0', '1 us', '1 us', '2 days', '40 days', '100 days', NULL)$$;
CREATE FUNCTION some_value() RETURNS numeric LANGUAGE sql AS 'SELECT pick(NULL, 0, 0, 1, 30, 70.5, 100, 100, 100, 200, -40, 9000)';
CREATE FUNCTION some_reading() RETURNS jsonb LANGUAGE sql AS $$
    SELECT to_jsonb(weir.new_reading('sum', 'sum', pick('k'::text, 'k', 'k', 'k', 'k', 'l'), pick('a'::text, 'a', 'a', 'b', NULL),
                                     some_time(), pick('{}'::jsonb, '{}', '{}', '{"x": 1}'), some_value()))$$;
CREATE FUNCTION some_settings() RETURNS jsonb LANGUAGE sql AS $$
    SELECT jsonb_build_object('source', 'jobs', 'meter', 'sum', 'began', some_time(), 'mapped_from', some_time(),
        'remapped_at', pick(some_time(), NULL), 'shared_from', pick(some_time(), NULL), 'row_key', pick('id'::text, 'id', 'epoch FROM'),
        'mapping', jsonb_build_object('kind', 'sum', 'where', 'true', 'tenant', pick('t'::text, 'SELECT t'),
                                      'value', pick('n'::text, 'SELECT n')))$$;
CREATE FUNCTION try_changes(changes int) RETURNS SETOF text LANGUAGE plpgsql AS $$
DECLARE
    m weir.followed_meters;
    w weir.waiting_usage;
BEGIN
    FOR i IN 1..changes LOOP
        BEGIN
            m := jsonb_populate_record(m, some_settings() || jsonb_build_object('earlier', some_settings()));
            w.source := 'jobs';
            w.meter := 'sum';
            w.noted_at := now();
            w.reason := pick('pending'::text, 'posted', 'approved', 'moving');
            w.was := jsonb_build_array(some_reading(), some_reading())
                     || pick('[]', jsonb_build_array(pick(some_reading(), some_reading(), '{}'), some_value()));
            INSERT INTO weir.row_shares
            SELECT coalesce(pick((w.was -> 0 ->> 'at')::timestamptz, some_time()), now()), some_time(), now() - n * interval '1s',
                   pick(true, false, false), 'sum', 'k', pick('a'::text, 'b', NULL), '{}', coalesce(some_value(), 100),
                   coalesce(some_value(), 100)
              FROM generate_series(1, pick(0, 0, 1, 1, 2, 3)) n;
            RETURN NEXT coalesce(cardinality((weir.measure_change(m, w))[:3])::text, 'unknown');
            RAISE SQLSTATE 'WR998';
        EXCEPTION WHEN SQLSTATE 'WR998' THEN
        END;
    END LOOP;
END$$`

func TestRandomChangesAreMeasuredAsByTheRelease(t *testing.T) {
	pgtest.Long(t)
	a := newApp(t, randomChangesSQL)
	if !*againstRelease {
		a.shadowWithRelease()
	}
	a.exec(fmt.Sprintf(`SELECT setseed(1.0 / %d)`, *firstSeed+1))
	a.is(`SELECT DISTINCT * FROM try_changes(600) ORDER BY 1`, "0, 1, 2, 3, unknown")
}
