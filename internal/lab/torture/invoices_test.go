package torture

import (
	"errors"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/torture/invoices"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// A few seeds of the invoice simulation, which together have all that playSeeds asks for; make invoices runs more. CI runs
// these for each change, so the lists don't grow. Each arena has a clock of its own, so they run beside each other.
func TestInvoiceSeeds(t *testing.T) {
	pgtest.Long(t)
	program := build(t)
	t.Run("stripe", func(t *testing.T) {
		t.Parallel()
		playSeeds(t, invoices.Options{Program: program, Provider: invoices.Stripe, Plain: true}, 7006, 7007, 7008)
	})
	t.Run("metronome", func(t *testing.T) {
		t.Parallel()
		playSeeds(t, invoices.Options{Program: program, Provider: invoices.Metronome, Plain: true}, 58205, 58206)
	})
}

// A seed for each provider has a busy hour too: floats, rows that are dated ahead, changes after a flush, and packing under kills.
func TestInvoiceSeedsWithABusyHour(t *testing.T) {
	pgtest.Long(t)
	program := build(t)
	for provider, seed := range map[invoices.Provider]uint64{invoices.Stripe: 3300016, invoices.Metronome: 58205} {
		t.Run(string(provider), func(t *testing.T) {
			t.Parallel()
			result, err := simulate(t, invoices.Options{Program: program, Provider: provider}).Run(t.Context(), seed)
			if t.Logf("seed %d: %v", seed, result); err != nil {
				t.Error(err)
			} else if result.Strict == 0 || result.Packed == 0 || result.PackerKills == 0 {
				t.Errorf("seed %d proves little", seed)
			}
		})
	}
}

// Each of these seeds has found a fault.
func TestInvoiceSeedsThatHaveFailed(t *testing.T) {
	pgtest.Long(t)
	program := build(t)
	for name, tt := range map[string]struct {
		provider invoices.Provider
		seeds    []uint64
	}{
		"stripe":       {provider: invoices.Stripe, seeds: []uint64{7006, 7008, 7027, 42005, 49107, 49117, 49131, 52104, 58103, 2100007}},
		"stripe again": {provider: invoices.Stripe, seeds: []uint64{18, 7013, 7020, 7028, 42002, 49120, 49137, 52109, 61113, 2100010}},
		"metronome":    {provider: invoices.Metronome, seeds: []uint64{1, 7110, 49008, 58205, 58206, 61401}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			playSeeds(t, invoices.Options{Program: program, Provider: tt.provider, Plain: true}, tt.seeds...)
		})
	}
}

func playSeeds(t *testing.T, o invoices.Options, seeds ...uint64) {
	arena, strict, covered := simulate(t, o), 0, map[string]int{}
	for _, seed := range seeds {
		result, err := arena.Run(t.Context(), seed)
		if strict += result.Strict; err != nil {
			t.Error(err)
		}
		covered["a line of both the old job and weir"] += result.Shared
		covered["a time-weighted line"] += result.Weighted
		covered["a step of a threshold"] += result.Crossings
		covered["a total so far"] += result.Totals
		covered["an explanation"] += result.Explained
	}
	for what, n := range covered {
		if n == 0 {
			t.Errorf("no seed has checked %s", what)
		}
	}
	if strict < 50 {
		t.Errorf("only %d lines with usage had to equal the model: the seeds prove little", strict)
	}
}

// invoiceMutants make wrong bills or messages, which weir's own comparison takes for right ones.
var invoiceMutants = []mutant{
	{
		name:   "a level is that of the latest series alone",
		trim:   []edit{{"migrations/schema/functions/billing/tenant_levels.sql", "sum(level) AS", "sum(level * newest::int) AS"}},
		notice: []string{"last"},
	},
	{
		name:   "a correction of -1 adds to a count",
		edits:  []edit{{"internal/billing/count/pass/sql/fold/group.sql", "WHEN r.value < 0 THEN -1", "WHEN r.value < 0 THEN 1"}},
		first:  8,
		notice: []string{"count"},
	},
	{
		name: "a window waits for its grace and every at the end of a period",
		edits: []edit{
			{"internal/billing/count/pass/sql/fold/windows.sql", " + grace, min(send_by),", " + grace,"},
			{"internal/billing/count/pass/sql/fold/windows.sql", "ELSE min(send_by) END)", "END)"},
			{"internal/billing/count/once.go", "<= now() + interval '2 minutes'", "IS NULL"},
		},
		notice: []string{"max", "unique"},
	},
	{
		name:   "a price change restarts the period of every meter",
		trim:   []edit{{"migrations/schema/functions/billing/period.sql", "<> 'price'", "<> ''"}},
		first:  17,
		notice: []string{"max", "unique"},
	},
	{
		name:   "a window that has sent an item follows the tenant to its new customer",
		trim:   []edit{{"migrations/schema/functions/billing/address.sql", "ref, mapping_version, configured, coalesce(", "ref, mapping_version, configured, coalesce(configured,"}},
		notice: []string{"sum", "count", "max", "unique"},
	},
	{
		name:   "a cutover goes by when usage is sent",
		trim:   []edit{{"migrations/schema/functions/billing/address.sql", "coalesce(w.first_at, w.from_at)) END AS cutover", "now()) END AS cutover"}},
		notice: []string{"sum", "count"},
	},
	{
		name:   "a late level never lowers a window",
		edits:  []edit{{"internal/billing/count/pass/sql/accrue.sql", "FROM weighed WHERE total <> had", "FROM weighed WHERE total > had"}},
		notice: []string{"time_weighted"},
	},
	{
		name:   "the limit for all overrides a tenant's own",
		edits:  []edit{{"internal/billing/count/pass/sql/cross.sql", "ORDER BY exporter, tenant_key DESC", "ORDER BY exporter, tenant_key"}},
		notice: []string{"wrong threshold"},
	},
}

// The simulation must find a wrong line of a meter that the mutant breaks, or the other problem that it names.
func TestInvoiceMutants(t *testing.T) {
	slow(t)
	const seeds = 30
	for _, m := range invoiceMutants {
		t.Run(m.name, func(t *testing.T) {
			arena := simulate(t, invoices.Options{Program: m.build(t), Schema: m.schema(), Plain: true})
			for seed := max(m.first, 1); seed <= seeds; seed++ {
				_, err := arena.Run(t.Context(), seed)
				for _, what := range m.notice {
					if err != nil && (strings.Contains(err.Error(), "wrong bill: "+what+" of ") || strings.HasPrefix(what, "wrong ") && strings.Contains(err.Error(), what)) {
						t.Logf("caught: %v", err)
						return
					}
				}
				t.Logf("seed %d: %v", seed, err)
			}
			t.Errorf("nothing was noticed in %d seeds", seeds)
		})
	}
}

func simulate(t *testing.T, o invoices.Options) *invoices.Arena {
	t.Helper()
	o.Dir = evidenceFolder(t)
	arena, err := invoices.Open(t.Context(), o)
	if errors.Is(err, stage.ErrNoClock) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := arena.Close(); err != nil {
			t.Error(err)
		}
	})
	return arena
}
