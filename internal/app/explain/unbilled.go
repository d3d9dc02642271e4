package explain

import (
	"context"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/engine/unbilled"
)

// readUnbilled reads each database's unbilled usage, once. If that fails, the report goes on and says so.
func (s sources) readUnbilled(ctx context.Context) error {
	return s.each(ctx, func(ctx context.Context, d *source) error {
		if d.ReadUnbilled != nil && d.unbilled == nil && d.unbilledErr == nil {
			d.unbilled, d.unbilledErr = d.ReadUnbilled(ctx)
		}
		return nil
	})
}

// hasUnbilled reports whether a tenant has unbilled usage. weir may know nothing else of it.
func (s sources) hasUnbilled(tenant string) bool {
	return slices.ContainsFunc(s.read(), func(d *source) bool { return slices.Contains(d.unbilled.Names(), tenant) })
}

// addUnbilled sets Report.Unbilled, and says in each bill what its total may lack.
func (r *Report) addUnbilled(c Config, q Query, s sources) {
	var parts []unbilled.Part
	for _, d := range s.read() {
		parts = append(parts, d.unbilled.PartsOf(d.tenants, r.Customers)...)
		if d.unbilledErr != nil {
			note := "Usage that waits for a person may be missing here: " + pgerr.Text(d.unbilledErr) + "."
			r.Notes = ledger.Names(r.Notes, []string{note})
		}
	}
	if q.Meter != "" {
		parts = c.ofMeter(parts, q.Meter)
	}
	r.Unbilled = unbilled.Add(parts)
	for _, b := range r.Bills {
		missing := unbilled.Add(c.ofMeter(parts, b.Meter)).Uncounted()
		if len(missing) > 0 {
			b.Summary += " Not included, of this or another period: " + strings.ReplaceAll(missing.Words(), "`", "") + "."
		}
	}
}

// ofMeter returns the parts that may belong to a meter, which has weir's name or the provider's.
func (c Config) ofMeter(parts []unbilled.Part, meter string) []unbilled.Part {
	return slices.DeleteFunc(slices.Clone(parts), func(p unbilled.Part) bool {
		return p.Meter != "" && p.Meter != meter && c.Events[p.Meter] != meter
	})
}
