package migrations_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// now is the payload of an item that could be sent now, with changes.
func now(changes ...string) string {
	fields := []string{`"customer": "cus_1"`, `"meter": "tokens"`, `"value": "12.5"`, fmt.Sprintf(`"timestamp": %q`, time.Now().UTC().Format(time.RFC3339))}
	return "{" + strings.Join(append(fields, changes...), ", ") + "}" // jsonb keeps the last of each name
}

// A payload that could never be sent is held at the door of a plain INSERT, and refused by weir.enqueue(), in the same
// words.
func TestVet(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Vet(t)
	const insert = `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload, quarantine_reason)
		VALUES ('t', $1, $2, 'test', '1', $3, nullif($4, ''))`
	for n, tt := range []struct{ name, lane, payload, held, want string }{
		{"fine", "stripe", now(), "", "pending"},
		{"fine, and odd", "stripe", now(`"value": -0.5`, `"dimensions": {"a": "ü"}`), "", "pending"},
		{"ahead", "stripe", now(fmt.Sprintf(`"timestamp": %d`, time.Now().Add(20*time.Hour).Unix())), "", "pending"},
		{"no zone", "stripe", now(`"timestamp": "2026-03-01T12:00:00"`), "", "quarantined timestamp_invalid timestamp_invalid: timestamp names no time zone"},
		{"milliseconds", "stripe", now(`"timestamp": 1772366400000`), "", "quarantined timestamp_invalid timestamp_invalid: timestamp 1772366400000 is outside"},
		{"float", "stripe", now(`"value": 0.30000000000000004`), "", "quarantined invalid_value invalid_value: value has more than 15 digits"},
		{"misspelt", "stripe", now(`"customer": null`, `"custmer": "cus_1"`), "", "quarantined no_customer no_customer: customer is missing: need Stripe's customer, as in cus_Q1; is it meant by custmer?"},
		{"old", "stripe", now(`"timestamp": "2020-03-01T12:00:00Z"`), "", "quarantined timestamp_window timestamp_window: the usage of 2020-03-01T12:00:00Z is more than 35 days old"},
		{"empty", "stripe", `{}`, "", "quarantined no_meter no_meter: meter is missing"},
		{"the producer's own reason", "stripe", `{}`, "unclear", "quarantined unclear"},
		{"another lane", "webhook", `{}`, "", "pending"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			db.Exec(t, insert, tt.name, tt.lane, tt.payload, tt.held)
			got := one[string](t, db, `SELECT concat_ws(' ', state, quarantine_reason, last_error) FROM weir.items WHERE subject_ref = $1`, tt.name)
			if !strings.HasPrefix(got, tt.want) {
				t.Errorf("inserted: %s, want %s", got, tt.want)
			}
			_, err := db.Pool().Exec(t.Context(), `SELECT weir.enqueue('t', $1, 'test', '1', $2, exporter => $3, quarantine_reason => nullif($4, ''))`,
				fmt.Sprint("e", n), tt.payload, tt.lane, tt.held)
			_, words, wrong := strings.Cut(tt.want, ": ")
			if (err != nil) != wrong || wrong && !strings.Contains(err.Error(), words) {
				t.Errorf("weir.enqueue: %v, want %q", err, words)
			}
		})
	}
	if n := one[int](t, db, `SELECT count(*) FROM weir.outbox WHERE subject_ref LIKE 'e%'`); n != 1+5 {
		t.Errorf("weir.enqueue has left %d items", n)
	}
}

// Plain payloads skip the rule, so none that the rule refuses may count as plain.
func TestVetAgreesWithTheRule(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	db.Vet(t)
	// One statement an item: a lane's other items are read by the rule as soon as one isn't plain.
	db.Exec(t, `
DO $$
DECLARE at jsonb;
BEGIN
    FOR at IN
        SELECT to_jsonb(to_char(now() + month * interval '1 month', 'YYYY-MM-') || lpad(day::text, 2, '0') || clock)
          FROM generate_series(-2, 1) month, generate_series(0, 32) day,
               unnest('{T00:00:00Z, T23:59:59.999+00:00, T00:00:00+23:00, T24:00:00Z, T12:00:00.Z,
                        T00:00:00+14:59, T23:59:59.999999999-14:59, T12:00:00+02, T12:00:00+02:60}'::text[]) clock
         UNION
        SELECT to_jsonb(extract(epoch FROM now())::bigint + day * 86400 + more)
          FROM unnest('{-36, -35, -34, 0, 1, 2}'::int[]) day, unnest('{-300, 0, 0.5, 300}'::numeric[]) more
    LOOP
        INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
        VALUES ('t', at, 'test', '1', jsonb_build_object('customer', 'c', 'meter', 'm', 'value', '1', 'timestamp', at));
    END LOOP;
    CREATE TABLE public.verdicts AS
    SELECT subject_ref, state = 'pending' AS passed, weir.payload_problem(subject_kind, payload, now()) IS NULL AS fit FROM weir.items;
END $$`)
	if got := one[string](t, db, `SELECT coalesce(string_agg(subject_ref, ' '), '') FROM public.verdicts WHERE passed <> fit`); got != "" {
		t.Errorf("the trigger and the rule differ for %s", got)
	}
	if n := one[int](t, db, `SELECT count(DISTINCT fit) FROM public.verdicts`); n != 2 {
		t.Error("want times that fit and times that don't")
	}
}

// The rule more than doubles the cost of an enqueue, so the usual kinds of payload must pass without it.
func TestUsualPayloadsArePlain(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Vet(t)
	db.Exec(t, `CREATE OR REPLACE FUNCTION weir.payload_problem(subject_kind text, payload jsonb, now timestamptz) RETURNS text
		RETURN 'unusual: the rule has read it'`)
	for payload, want := range map[string]string{
		now():             "pending",
		now(`"value": 7`): "pending",
		now(fmt.Sprintf(`"timestamp": %d`, time.Now().Unix())):                                                   "pending",
		now(fmt.Sprintf(`"timestamp": %q`, time.Now().In(time.FixedZone("", -8*3600)).Format(time.RFC3339Nano))): "pending",
		now(`"dimensions": {"model": "large-2.1", "region": "eu"}`):                                              "pending",
		strings.Replace(now(), "meter", "feature", 1):                                                            "pending",
		now(`"dimensions": {"city": "Köln"}`):                                                                    "quarantined",
	} {
		db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', md5($1), 'test', '1', $1::jsonb)`, payload)
		if got := one[string](t, db, `SELECT state FROM weir.items WHERE subject_ref = md5($1)`, payload); got != want {
			t.Errorf("%s is %s, want %s", payload, got, want)
		}
	}
}

// Which lanes send to Stripe is what their relays say.
func TestVetAsksTheRelays(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Vet(t)
	db.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, lanes)
		VALUES ('r', '1', now(), '{"stripe": {"type": "null"}, "billing": {"type": "stripe"}, "fees": {"type": "stripe"}}')`)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
		SELECT 't', n, lane, 'test', '1', '{}' FROM unnest('{stripe, billing, stripe, other, fees}'::text[]) WITH ORDINALITY i (lane, n)`)
	const want = "stripe pending, billing quarantined, stripe pending, other pending, fees quarantined"
	if got := one[string](t, db, `SELECT string_agg(exporter || ' ' || state, ', ' ORDER BY id) FROM weir.items`); got != want {
		t.Errorf("got %s", got)
	}
}
