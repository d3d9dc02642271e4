package migrations_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// now is the payload of an item that could be sent now, with changes.
func now(changes ...string) string {
	fields := []string{`"customer": "cus_1"`, `"meter": "tokens"`, `"value": "12.5"`, fmt.Sprintf(`"timestamp": %q`, time.Now().UTC().Format(time.RFC3339))}
	return "{" + strings.Join(append(fields, changes...), ", ") + "}" // jsonb keeps the last of each name
}

// enqueueError calls weir.enqueue for a lane, and returns its message of refusal, or "".
func enqueueError(t *testing.T, db *pgtest.DB, lane, payload string) string {
	t.Helper()
	_, err := db.Pool().Exec(t.Context(), `SELECT weir.enqueue('t', gen_random_uuid()::text, 'test', '1', $2, exporter => $1)`, lane, payload)
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == "23514" {
		return pg.Message
	} else if err != nil {
		t.Fatal(err)
	}
	return ""
}

// enqueueByTheRule checks that weir.enqueue refuses a payload if weir.payload_problem does, and returns whether it has.
func enqueueByTheRule(t *testing.T, db *pgtest.DB, payload string) (refused bool) {
	t.Helper()
	problem := one[string](t, db, `SELECT coalesce(weir.payload_problem('usage', $1), '')`, payload)
	_, words, refused := strings.Cut(problem, ": ")
	if got := enqueueError(t, db, "stripe", payload); (got != "") != refused || !strings.HasSuffix(got, words) {
		t.Errorf("%s\nweir.enqueue %q\nthe rule %q", payload, got, problem)
	}
	return refused
}

// weir.enqueue refuses a malformed payload, but no usage for its date. A plain INSERT leaves both to the relay.
func TestVet(t *testing.T) {
	db := pgtest.Migrated(t)
	kept := 0
	for _, tt := range []struct{ name, lane, payload, refusal string }{
		{"fine", "stripe", now(), ""},
		{"fine, and odd", "stripe", now(`"value": -0.5`, `"dimensions": {"a": "ü"}`), ""},
		{"ahead", "stripe", now(fmt.Sprintf(`"timestamp": %d`, time.Now().Add(20*time.Hour).Unix())), ""},
		{"far ahead", "stripe", now(`"timestamp": "2999-03-01T12:00:00Z"`), ""},
		{"old", "stripe", now(`"timestamp": "2020-03-01T12:00:00Z"`), ""},
		{"old, and odd", "stripe", now(`"timestamp": "2020-02-29T12:00:00Z"`), ""},
		{"no zone", "stripe", now(`"timestamp": "2026-03-01T12:00:00"`), "timestamp names no time zone"},
		{"milliseconds", "stripe", now(`"timestamp": 1772366400000`), "timestamp 1772366400000 is outside"},
		{"float", "stripe", now(`"value": 0.30000000000000004`), "value has more than 15 digits"},
		{"misspelt", "stripe", now(`"customer": null`, `"custmer": "cus_1"`),
			"customer is missing: set it to the id of Stripe's customer, as in cus_Q1; did you name it custmer?"},
		{"empty", "stripe", `{}`, "meter is missing"},
		{"another lane", "webhook", `{}`, ""},
	} {
		if got := enqueueError(t, db, tt.lane, tt.payload); (got == "") != (tt.refusal == "") || !strings.Contains(got, tt.refusal) {
			t.Errorf("%s: weir.enqueue says %q, want %q", tt.name, got, tt.refusal)
		}
		db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, payload) VALUES ('t', $1, $2, 'test', $3)`,
			tt.name, tt.lane, tt.payload)
		kept++
		if tt.refusal == "" {
			kept++
		}
	}
	if n := one[int](t, db, `SELECT count(*) FROM weir.items WHERE state = 'pending'`); n != kept {
		t.Errorf("%d items are pending, want %d", n, kept)
	}
	db.Exec(t, `SELECT weir.enqueue('t', 'the producer holds it', 'test', '1', '{}', quarantine_reason => 'unclear')`)
	db.Exec(t, `SELECT weir.enqueue('t', 'empty', 'test', '1', '{}')`) // a repeat changes nothing
}

// Plain payloads skip the rule, so none that the rule refuses may count as plain.
func TestVetAgreesWithTheRule(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	times := one[[]string](t, db, `
SELECT array_agg(at::text)
  FROM (SELECT to_jsonb(month || lpad(day::text, 2, '0') || clock)
          FROM unnest('{2027-01-, 2027-02-, 2028-02-, 2027-04-}'::text[]) month, generate_series(0, 32) day,
               unnest('{T00:00:00Z, T23:59:59.999+00:00, T00:00:00+23:00, T24:00:00Z, T12:00:00.Z,
                        T00:00:00+14:59, T23:59:59.999999999-14:59, T12:00:00+02, T12:00:00+02:60}'::text[]) clock
         UNION ALL
        SELECT to_jsonb(second + more)
          FROM unnest('{-1, 0, 17723664, 1772366400, 253402300799, 253402300800}'::bigint[]) second,
               unnest('{0, 0.0, 0.5}'::numeric[]) more) t (at)`)
	refused := 0
	for _, at := range times {
		if enqueueByTheRule(t, db, now(`"timestamp": `+at)) {
			refused++
		}
	}
	if refused == 0 || refused == len(times) {
		t.Error("want times that fit and times that don't")
	}
}

// The rule more than doubles the cost of an enqueue, so the usual kinds of payload must pass without it.
func TestUsualPayloadsArePlain(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE OR REPLACE FUNCTION weir.payload_problem(subject_kind text, payload jsonb) RETURNS text
		RETURN 'unusual: the rule has read it'`)
	for payload, plain := range map[string]bool{
		now():             true,
		now(`"value": 7`): true,
		now(fmt.Sprintf(`"timestamp": %d`, time.Now().Unix())):                                                   true,
		now(fmt.Sprintf(`"timestamp": %q`, time.Now().In(time.FixedZone("", -8*3600)).Format(time.RFC3339Nano))): true,
		now(`"dimensions": {"model": "large-2.1", "region": "eu"}`):                                              true,
		strings.Replace(now(), "meter", "feature", 1):                                                            true,
		now(`"dimensions": {"city": "Köln"}`):                                                                    false,
	} {
		if got := enqueueError(t, db, "stripe", payload) == ""; got != plain {
			t.Errorf("%s is plain: %v, want %v", payload, got, plain)
		}
	}
}

// Which lanes send to Stripe is what their relays say.
func TestVetAsksTheRelays(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, lanes)
		VALUES ('r', '1', now(), '{"stripe": {"type": "null"}, "billing": {"type": "stripe"}, "fees": {"type": "stripe"}}')`)
	for lane, want := range map[string]bool{"stripe": false, "billing": true, "other": false, "fees": true} {
		if got := enqueueError(t, db, lane, `{}`) != ""; got != want {
			t.Errorf("lane %s refuses an empty payload: %v, want %v", lane, got, want)
		}
	}
}
