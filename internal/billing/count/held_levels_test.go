package count

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Levels are held only while no relay has their meter, and a person is asked only once it should have been back.
func TestLevelsAreHeldByAllRelaysTogether(t *testing.T) {
	db := pgtest.Migrated(t)
	storage := DefaultMeter()
	storage.Aggregate = "time_weighted"
	lanes := map[string]Address{"stripe": {Mode: "test", MappingVersion: "1"}}
	with := Plan{Relay: "with", Meters: Describe(map[string]Meter{"api": DefaultMeter(), "storage": storage}, lanes)}
	without := Plan{Relay: "without", Meters: Describe(map[string]Meter{"api": DefaultMeter()}, lanes)}
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('t', 'storage', 100, now() - interval '2 hours')`)

	pool := cutter(t, db.URL()).DB
	for _, step := range []struct {
		what  string
		plans []Plan
		once  bool
		want  string // an hour later
	}{
		{"one relay", []Plan{with}, false, "billed"},
		{"a deployment begins", []Plan{without, with}, false, "billed"},
		{"a single run without the meter", []Plan{without, with}, true, "billed"},
		{"a single run beside a relay that has it", []Plan{with, with}, true, "billed"},
		{"the deployment ends", []Plan{without}, false, "asked"},
		{"only scheduled runs have it", []Plan{with, without}, true, "billed"},
		{"between two of them", []Plan{without}, false, "held"},
		{"a relay has it again", []Plan{with, without}, false, "billed"},
		{"it stops", []Plan{without}, false, "asked"},
	} {
		c := &Counter{DB: pool, Plans: func() []Plan { return step.plans }, once: step.once}
		db.Exec(t, `UPDATE weir.accruals SET next_at = now() WHERE next_at IS NOT NULL`)
		if err := c.countAll(t.Context()); err != nil {
			t.Fatal(err)
		}
		var accrues bool
		if err := db.Pool().QueryRow(t.Context(), `SELECT next_at IS NOT NULL FROM weir.accruals`).Scan(&accrues); err != nil {
			t.Fatal(err)
		}
		db.Exec(t, `UPDATE weir.meters SET missing_since = missing_since - interval '1 hour'`)
		held, err := ReadHeldLevels(t.Context(), db.Pool())
		if err != nil {
			t.Fatal(err)
		}
		got := "billed"
		if len(held) > 0 && held[0].Overdue {
			got = "asked"
		} else if len(held) > 0 {
			got = "held"
		}
		if got != step.want || accrues != (step.want == "billed") {
			t.Errorf("%s: want the levels %s, got %s; accruing: %v", step.what, step.want, got, accrues)
		}
	}
}

// A relay whose settings are refused stores and counts nothing, also if it started while the database was away.
func TestRefusedMetersArentStored(t *testing.T) {
	db := pgtest.Migrated(t)
	plans := []Plan{{Meters: Describe(map[string]Meter{"api": DefaultMeter()}, map[string]Address{"stripe": {"", "test", "1"}})}}
	c := &Counter{DB: cutter(t, db.URL()).DB, Plans: func() []Plan { return plans }}
	c.Admit = func(context.Context) ([]string, error) { return nil, errors.New("say which") }
	if err := c.Once(t.Context()); err == nil || !strings.Contains(err.Error(), "say which") {
		t.Errorf("want the refusal, got %v", err)
	}
	if stored, err := ReadStored(t.Context(), db.Pool()); err != nil || len(stored) > 0 {
		t.Errorf("want no meters, got %v, %v", stored, err)
	}
}
