package count

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// cross runs steps: "LABEL: SQL", "move FROM TO", or the items of thresholds that each database gains while all count and are
// compared.
func (f *fleet) cross(steps ...string) {
	f.t.Helper()
	spread := &databases.Spread{All: f.all, Patience: time.Minute}
	for i, step := range steps {
		if label, sql, is := strings.Cut(step, ": "); is {
			f.dbs[label].Exec(f.t, sql)
			continue
		}
		if strings.HasPrefix(step, "move") {
			f.play(step)
			continue
		}
		after := map[string]string{}
		for label, db := range f.dbs {
			after[label] = text(f.t, db.Pool(), lastItemSQL)
		}
		for range 2 {
			for _, d := range f.all {
				cutAll(f.t, &pass.Cutter{DB: d.DB, Label: d.Label})
			}
			_, err := spread.Check(f.t.Context())
			f.must(err)
		}
		got := "="
		for _, d := range f.all {
			if items := text(f.t, f.dbs[d.Label].Pool(), firedSQL, after[d.Label]); items != "" {
				got += " " + d.Label + items
			}
		}
		if got != step {
			f.t.Fatalf("step %d: want %s, got %s", i, step, got)
		}
	}
}

// A step of a tenant in several databases has one item in all of them.
func TestThresholdsOfSeveralDatabases(t *testing.T) {
	pgtest.Long(t)
	all := func(meter string) []string {
		return []string{"a: " + limited("", meter, 100), "b: " + limited("", meter, 100)}
	}
	for name, steps := range map[string][]string{
		"sums add up": append(all("sum"), "a: "+used("sum", 40, 1), "b: "+used("sum", 39, 1), "=", "b: "+used("sum", 1, 1), "= a 80%/100",
			"b: "+used("sum", -30, 1), "=", "a: "+used("sum", 49, 1), "=", "a: "+used("sum", 1, 1), "= a 100%/100", "b: "+used("sum", 500, 1), "="),
		"the judge changes": append(all("sum"), "b: "+used("sum", 85, 1), "= b 80%/100", "a: "+used("sum", 1, 1), "=",
			"b: "+limited("t", "sum", 100), "=", "a: "+used("sum", 14, 1), "= b 100%/100", "b: DELETE FROM weir.thresholds", "=", "a: "+limited("", "sum", 120), "= a 80%/120"),
		"only one has the threshold": {"b: " + limited("t", "sum", 100), "b: " + used("sum", 1, 1), "=", "a: " + used("sum", 80, 1), "= b 80%/100"},
		"a move of levels": {"a: " + gigabytes, "b: " + gigabytes, "a: " + limited("t", "gb", 100), "a: " + used("gb", 1, 4), "= a 80%/100", "move a b", "=",
			"b: " + used("gb", 2, 1), "= b 100%/100"},
		"a move": {"a: " + limited("t", "max", 100), "a: " + used("max", 85, 1), "= a 80%/100", "move a b", "=", "b: " + used("max", 90, 0), "=",
			"a: " + used("max", 100, 0), "=", "move a b", "= b 100%/100", "b: " + limited("t", "max", 110), "= b 80%/110", "move b a", "=", "a: " + used("max", 110, 0), "= a 100%/110"},
	} {
		t.Run(name, func(t *testing.T) {
			newFleet(t, "a", "b").cross(append([]string{"a: " + around, "b: " + around}, steps...)...)
		})
	}
}

// A database that lacks the tenant's latest edge adds nothing up across it, and the true crossing has its item after the move.
func TestThresholdsWaitForThePeriod(t *testing.T) {
	pgtest.Long(t)
	const renewal = `INSERT INTO weir.edges VALUES ('t', date_trunc('day', now(), 'UTC') - interval '72 hours')`
	newFleet(t, "a", "b").cross("a: "+around, "b: "+around, "a: "+renewal, "a: "+used("sum", 30, 5), "=",
		"b: "+limited("t", "sum", 100), "b: "+used("sum", 1, 1), "=", "b: "+used("sum", 60, 1), "=",
		"move a b", "=", "b: "+used("sum", 19, 1), "= b 80%/100")
}

// A database without the tenant's edges has one window across an edge. It must not take the earlier period to a step.
func TestThresholdsLeaveOutWindowsAcrossTheEnd(t *testing.T) {
	pgtest.Long(t)
	const hour = `date_trunc('day', now(), 'UTC') - interval '72 hours'`
	row := func(value, minute string) string {
		return `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('t', 'sum', ` + value + `, ` + hour + ` + interval '` + minute + ` minutes')`
	}
	newFleet(t, "a", "b").cross("a: "+around, "a: INSERT INTO weir.edges VALUES ('t', "+hour+" + interval '30 minutes')",
		"a: INSERT INTO weir.thresholds VALUES ('t', 'sum', 'hooks', 100, '{100}', now() - interval '9 days')",
		"a: "+row("60", "5"), "b: "+row("10", "5"), "b: "+row("60", "45"), "=", "=",
		"b: "+row("40", "-60"), "= a 100%/100(past)")
}

// Spread gets to the last of more gauges than a page has.
func TestSpreadGoesThroughAllGauges(t *testing.T) {
	pgtest.Long(t)
	f := newFleet(t, "a", "b")
	if compared, err := (&databases.Spread{All: f.all, Patience: time.Minute}).Check(t.Context()); compared || err != nil {
		t.Errorf("without thresholds: got %v, %v", compared, err)
	}
	at := time.Now().Format(time.RFC3339)
	for _, d := range f.all {
		f.dbs[d.Label].Exec(t, limited("", "sum", 100)+fmt.Sprintf(`;
			INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT n, 'sum', 45, '%s' FROM generate_series(1, %d) n`, at, databases.SpreadPage/2+1))
		cutAll(t, &pass.Cutter{DB: d.DB, Label: d.Label})
	}
	if compared, err := (&databases.Spread{All: f.all, Patience: time.Minute}).Once(t.Context()); !compared || err != nil {
		t.Fatalf("got %v, %v", compared, err)
	}
	for label, want := range map[string]int{"a": databases.SpreadPage/2 + 1, "b": 0} {
		cutAll(t, &pass.Cutter{DB: f.get(label).DB, Label: label})
		if got := text(t, f.dbs[label].Pool(), `SELECT count(*)::text FROM weir.outbox WHERE subject_kind = 'threshold'`); got != fmt.Sprint(want) {
			t.Errorf("%s: want %d items, got %s", label, want, got)
		}
	}
}
