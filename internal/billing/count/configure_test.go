package count

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// within is a DB whose transactions are savepoints of tx.
type within struct{ tx pgx.Tx }

func (w within) BeginTx(ctx context.Context, _ pgx.TxOptions) (pgx.Tx, error) { return w.tx.Begin(ctx) }

// A change of how a meter counts holds from the next hour on, any other one at once.
func TestConfigure(t *testing.T) {
	db := pgtest.Migrated(t)
	tx, err := db.Pool().Begin(t.Context()) // now() stands still in it, so the next hour stays the next
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	m := DefaultMeter()
	const versions = `
SELECT string_agg(concat_ws(' ', CASE WHEN valid_from < now() THEN 'always' WHEN valid_from = date_trunc('hour', now()) + interval '1 hour' THEN 'next hour' ELSE valid_from::text END,
                            aggregate, width, dimensions, grace, account, payload, needs_customer), ', ' ORDER BY valid_from) FROM weir.meters`
	for _, step := range []struct {
		what    string
		change  func()
		changed int64
		want    string
	}{
		{"first", func() {}, 1, "always sum 01:00:00 {} 00:02:00 acct_1 {} f"},
		{"again", func() {}, 0, "always sum 01:00:00 {} 00:02:00 acct_1 {} f"},
		{"grace and event", func() { m.Grace, m.Event, m.Customers = time.Minute, "calls", "table" }, 1, `always sum 01:00:00 {} 00:01:00 acct_1 {"meter": "calls"} t`},
		{"dimensions", func() { m.Dimensions = []string{"zone", "model"} }, 1,
			`always sum 01:00:00 {} 00:01:00 acct_1 {"meter": "calls"} t, next hour sum 01:00:00 {model,zone} 00:01:00 acct_1 {"meter": "calls"} t`},
		{"the same in another order", func() { m.Dimensions = []string{"model", "zone"} }, 0,
			`always sum 01:00:00 {} 00:01:00 acct_1 {"meter": "calls"} t, next hour sum 01:00:00 {model,zone} 00:01:00 acct_1 {"meter": "calls"} t`},
		{"aggregate and feature, before that", func() { m.Aggregate, m.Event, m.Feature = "count", "", "calls" }, 1,
			`always sum 01:00:00 {} 00:01:00 acct_1 {"meter": "calls"} t, next hour count 01:00:00 {model,zone} 00:01:00 acct_1 {"feature": "calls"} t`},
	} {
		step.change()
		if err := ValidateMeters(map[string]Meter{"api": m}); err != nil {
			t.Fatal(err)
		}
		changed, err := Configure(t.Context(), within{tx}, Describe(map[string]Meter{"api": m}, map[string]Address{"stripe": {"acct_1", "test", "7"}}), nil)
		if err != nil {
			t.Fatal(err)
		}
		var got string
		if err := tx.QueryRow(t.Context(), versions).Scan(&got); err != nil || changed != step.changed || got != step.want {
			t.Errorf("%s: want %d changed and\n%s\ngot %d and\n%s, %v", step.what, step.changed, step.want, changed, got, err)
		}
	}
}

func TestValidateMeters(t *testing.T) {
	for name, change := range map[string]func(*Meter){
		"meters.m.window":     func(m *Meter) { m.Window = 7 * time.Minute },
		"meters.m.every":      func(m *Meter) { m.Every = time.Second / 2 },
		"meters.m.grace":      func(m *Meter) { m.Grace = 1000 * time.Hour },
		"meters.m.max_series": func(m *Meter) { m.MaxSeries = -1 },
		"meters.m.feature":    func(m *Meter) { m.Event, m.Feature = "a", "b" },
		"meters.m.dimensions": func(m *Meter) { m.Dimensions = []string{"a b"} },
	} {
		m := DefaultMeter()
		change(&m)
		err := ValidateMeters(map[string]Meter{"m": m})
		if err == nil || len(err.Error()) < len(name) || err.Error()[:len(name)] != name {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if ValidateMeters(map[string]Meter{"a b": DefaultMeter()}) == nil {
		t.Error("a meter may have a space in its name")
	}
}
