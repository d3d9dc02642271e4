package migrations_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// put is the INSERT of the README with a payload as it stands.
func put(ref, payload string) string {
	return fmt.Sprintf(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		VALUES ('t', '%s', 'test', '1', '%s') ON CONFLICT DO NOTHING;`, ref, payload)
}

// Payloads that hash alike, by chance or because somebody made them so, are still two.
func TestPayloadsThatCollide(t *testing.T) {
	db := pgtest.Migrated(t)
	for i, tt := range [][2]string{
		{`{"a": [true, true]}`, `{"a": [null, false]}`},
		{collide(t, db, `{"value": "12.5"}`), `{"value": "12.5"}`},
	} {
		if !one[bool](t, db, `SELECT jsonb_hash_extended($1::text::jsonb, 0) = jsonb_hash_extended($2::text::jsonb, 0)`, tt[0], tt[1]) {
			t.Fatalf("%s and %s don't collide: the test proves nothing", tt[0], tt[1])
		}
		ref := fmt.Sprint("usage", i)
		db.Exec(t, put(ref, tt[0]))
		if pg := refusal(t, db, put(ref, tt[1])); pg == nil || pg.Code != "WE001" {
			t.Errorf("%.60s after %.60s: want WE001, got %v", tt[1], tt[0], pg)
		}
	}
}

// What jsonb calls equal is a repetition, however its numbers are written; what differs in a string isn't.
func TestPayloadsThatAreEqual(t *testing.T) {
	db := pgtest.Migrated(t)
	for i, tt := range []struct {
		a, b, code string
	}{
		{`{"n": 1.0, "m": [1.50, 2]}`, `{"m": [1.5, 2.000], "n": 1}`, ""},
		{`{"n": 1e2, "m": 0.050}`, `{"n": 100.00, "m": 5e-2}`, ""},
		{`{"n": -0.0}`, `{"n": 0}`, ""},
		{`{"s": "x\\\" 1.50, é"}`, `{"s":"x\\\" 1.50, \u00e9"}`, ""},
		{`{"s": "1.0, x"}`, `{"s": "1, x"}`, "WE001"},
		{`{"s": "\\\" 1.50, x", "n": 2.0}`, `{"s": "\\\" 1.5, x", "n": 2.0}`, "WE001"},
		{`{"timestamp": 1772366400}`, `{"timestamp": 1772366400.00}`, ""},
		{`{"timestamp": [1, {"a": 2.0}]}`, `{"timestamp": [1.0, {"a": 2}]}`, ""},
		{`{"timestamp": null}`, `{"timestamp": null}`, ""},
		{`{"timestamp": "` + strings.Repeat("7", 9000) + `"}`, `{"timestamp": "` + strings.Repeat("7", 9000) + `"}`, ""},
		{`{"timestamp": "2026-03-01T12:00:00Z"}`, `{"timestamp": "2026-03-01T12:00:01Z"}`, "WE001"},
		{`{"timestamp": 1772366400}`, `{"timestamp": "1772366400"}`, "WE001"},
		{`{"timestamp": null}`, `{}`, "WE001"},
		{`{"n": 10}`, `{"n": 1}`, "WE001"},
		{`{"n": 1.05}`, `{"n": 1.5}`, "WE001"},
	} {
		ref := fmt.Sprint("usage", i)
		db.Exec(t, put(ref, tt.a))
		pg := refusal(t, db, put(ref, tt.b))
		if pg == nil && tt.code != "" || pg != nil && pg.Code != tt.code {
			t.Errorf("%s after %s: want %q, got %v", tt.b, tt.a, tt.code, pg)
		}
	}
}

// The error names the keys that differ. For a time it must not advise a new reference, which would bill the event twice.
func TestAnotherPayloadIsDescribed(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, put("a", `{"meter": "m", "value": 1.0, "timestamp": 1772366400, "note": null}`))
	for _, level := range levels {
		for _, tt := range []struct{ payload, keys, hint string }{
			{`{"meter": "m", "value": 1, "timestamp": 1772366401, "note": null}`, "timestamp", "Keep the subject_ref"},
			{`{"meter": "m", "value": 2, "timestamp": 1772366400, "more": 1}`, "more, note, value", "only the difference, under a new subject_ref"},
		} {
			conn := session(t, db, level)
			_, err := conn.Exec(t.Context(), put("a", tt.payload))
			pg, ok := errors.AsType[*pgconn.PgError](err)
			if !ok || pg.Code != "WE001" || !strings.HasSuffix(pg.Message, "differs in "+tt.keys) || !strings.Contains(pg.Hint, tt.hint) {
				t.Errorf("%s: want WE001 for %s with the hint %q, got %#v", level, tt.keys, tt.hint, err)
			}
		}
	}
}

// collide makes a payload that hashes as another does. jsonb's hash is linear: each of a hundred strings that are
// either of two flips a pattern of bits of its own, and elimination finds those which together make the difference.
func collide(t *testing.T, db *pgtest.DB, victim string) string {
	t.Helper()
	const choices = 100
	forge := func(flipped map[int]bool) string {
		padding := make([]string, choices)
		for i := range padding {
			padding[i] = fmt.Sprintf(`"%d%t"`, i, flipped[i])
		}
		return fmt.Sprintf(`{"value": "0", "padding": [%s]}`, strings.Join(padding, ", "))
	}
	hash := func(payload string) uint64 {
		return uint64(one[int64](t, db, `SELECT jsonb_hash_extended($1::text::jsonb, 0)`, payload))
	}
	type row struct {
		bits    uint64
		flipped map[int]bool
	}
	add := func(a, b row) row {
		sum := row{a.bits ^ b.bits, map[int]bool{}}
		for i := range choices {
			sum.flipped[i] = a.flipped[i] != b.flipped[i]
		}
		return sum
	}
	base := hash(forge(nil))
	basis := map[uint64]row{} // by the highest bit
	reduce := func(r row) (row, uint64) {
		for bit := uint64(1) << 63; bit > 0; bit >>= 1 {
			if r.bits&bit == 0 {
				continue
			}
			b, ok := basis[bit]
			if !ok {
				return r, bit
			}
			r = add(r, b)
		}
		return r, 0
	}
	for i := range choices {
		flipped := map[int]bool{i: true}
		if r, bit := reduce(row{hash(forge(flipped)) ^ base, flipped}); bit != 0 {
			basis[bit] = r
		}
	}
	found, bit := reduce(row{hash(victim) ^ base, nil})
	if bit != 0 {
		t.Fatal("no collision found: more choices are needed")
	}
	return forge(found.flipped)
}
