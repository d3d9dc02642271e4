package explain

import (
	"context"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/unbilled"
)

// readUnbilled reads each database's unbilled usage, once. If that fails, the report goes on and says so.
func (s sources) readUnbilled(ctx context.Context) error {
	return s.each(ctx, func(ctx context.Context, d *source) (err error) {
		if d.ReadUnbilled != nil && d.unbilled == nil && d.notes == nil {
			d.unbilled, err = d.ReadUnbilled(ctx)
			d.goOnWithout("weir couldn't read the usage that waits for a fix or a decision, so it may be missing here", err)
		}
		return nil
	})
}

// hasUnbilled reports whether a tenant has unbilled usage. weir may know nothing else of it.
func (s sources) hasUnbilled(tenant string) bool {
	return slices.ContainsFunc(s.read(), func(d *source) bool { return slices.Contains(d.unbilled.Names(), tenant) })
}

// addUnbilled sets Report.Unbilled, and says in each bill what its total may lack.
func (r *reader) addUnbilled() {
	var parts []unbilled.Part
	for _, d := range r.sources.read() {
		parts = append(parts, d.unbilled.PartsOf(d.tenants, r.Customers)...)
	}
	if r.q.Meter != "" {
		parts = r.config.ofMeter(parts, r.q.Meter)
	}
	r.updateDoubled(parts)
	r.Unbilled = unbilled.Add(parts)
	for _, b := range r.Bills {
		missing := unbilled.Add(r.config.ofMeter(parts, b.Meter)).Uncounted()
		if len(missing) > 0 {
			b.Summary += " The total leaves out this unbilled usage, which may be from any period: " +
				strings.ReplaceAll(missing.Words(), "`", "") + "."
		}
	}
}

// updateDoubled gives the usage that is held for two subscriptions the amount of its bill, if that has all of it. The
// overview's amount is some seconds older, and a busy customer's page would show both.
func (r *reader) updateDoubled(parts []unbilled.Part) {
	for n, b := range r.books {
		unsent := r.Bills[n].Steps.of(Unsent).Neg()
		if !b.has(b.doubled) || !b.has(b.now) || unsent.IsZero() || b.levelled() {
			continue
		}
		for i, p := range parts {
			ofMeter := p.Meter == b.meter || r.config.Events[p.Meter] == b.meter
			if p.Reason == payers.Doubling.Code && p.Customer == b.customer && ofMeter {
				parts[i].Quantity = unbilled.QuantityOf(unsent.String())
			}
		}
	}
}

// ofMeter returns the parts that may belong to a meter, which has weir's name or the provider's.
func (c Config) ofMeter(parts []unbilled.Part, meter string) []unbilled.Part {
	return slices.DeleteFunc(slices.Clone(parts), func(p unbilled.Part) bool {
		return p.Meter != "" && p.Meter != meter && c.Events[p.Meter] != meter
	})
}
