package bench

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The lean bound does what its row in the report claims.
func TestLeanOutboxKeepsTheEssentialChecks(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, leanOutbox)
	db.Exec(t, `INSERT INTO weir.removed_items (identity, exporter)
		VALUES (weir.identity('bench', 'usage', 'removed', '`+weirLane+`', '', 'test', '1'), '`+weirLane+`')`)
	fit := fmt.Sprintf(`{"customer": "cus_1", "meter": "m", "value": "1", "timestamp": %d}`, time.Now().Unix())
	for _, tt := range []struct{ ref, payload, want string }{
		{"a", fit, ""},
		{"a", fit, ""},
		{"removed", fit, ""},
		{"unfit", `{}`, ""},
		{"a", `{"n": 2}`, "WE001 "},
		{"", `{}`, "23514 outbox_subject_ref_has_1_to_1024_characters"},
		{"a\x1fb", `{}`, "23514 outbox_separator_check"},
		{"b", `[]`, "23514 outbox_payload_is_an_object"},
	} {
		var got string
		_, err := db.Pool().Exec(t.Context(), insertOne("weir.bench_lean_items"), tt.ref, tt.payload)
		if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
			got = fmt.Sprint(pg.Code, " ", pg.ConstraintName)
		} else if err != nil {
			t.Fatal(err)
		}
		if got != tt.want {
			t.Errorf("%q with %s: got %q, want %q", tt.ref, tt.payload, got, tt.want)
		}
	}
	var states string
	err := db.Pool().QueryRow(t.Context(), `SELECT string_agg(state, ' ' ORDER BY id) FROM weir.bench_lean_deliveries`).Scan(&states)
	if err != nil || states != "pending quarantined quarantined" {
		t.Errorf("the deliveries are %q, %v", states, err)
	}
}

// The strict bound takes only what weir would send.
func TestStrictOutboxTakesOnlyOrdinaryRows(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, strictOutbox)
	db.Exec(t, `INSERT INTO weir.removed_items (identity, exporter)
		VALUES (weir.identity('bench', 'usage', 'removed', '`+weirLane+`', '', 'test', '1'), '`+weirLane+`')`)
	payload := func(value string, at time.Time) string {
		return fmt.Sprintf(`{"customer": "cus_1", "meter": "m", "value": %q, "timestamp": %q}`, value, at.UTC().Format(time.RFC3339))
	}
	fit := payload("1", time.Now())
	for _, tt := range []struct {
		ref, payload string
		taken        bool
	}{
		{"a", fit, true},
		{"a", fit, true},
		{"a", payload("2", time.Now()), false},
		{"removed", fit, false},
		{"", fit, false},
		{"b\u00a0", fit, false},
		{"c", payload("x", time.Now()), false},
		{"d", payload("1", time.Now().AddDate(0, -2, 0)), false},
		{"e", `[]`, false},
	} {
		if _, err := db.Pool().Exec(t.Context(), insertOne("weir.bench_strict_items"), tt.ref, tt.payload); (err == nil) != tt.taken {
			t.Errorf("%q with %s: got %v", tt.ref, tt.payload, err)
		}
	}
}
