package explain

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// sort makes a book for each account and period that has usage or a line.
func (r *reader) sort(c *calendar) {
	whole := map[account]*book{}
	of := func(a account) *book {
		if a.customer = r.aliases.of(a)[0]; whole[a] == nil {
			whole[a] = &book{account: a}
		}
		return whole[a]
	}
	r.Notes = nil
	levels := map[*window]*book{} // by whom they are billed; nil for a customer that isn't shown
	confirmed := map[*book][]*items{}
	for _, d := range r.sources.read() {
		for _, i := range d.confirmed {
			confirmed[of(i.account)] = append(confirmed[of(i.account)], i)
		}
		for _, w := range d.windows {
			text := func(field any) string { s, _ := field.(string); return s }
			to := w.destination
			lane := cmp.Or(text(to.Lane), text(to.Shadow), text(to.Free))
			a := account{lane, text(to.Mode), text(to.Customer), cmp.Or(r.meter(lane, text(to.Meter), text(to.Feature)), w.meter)}
			var b *book
			if a.customer == "" || slices.Contains(r.Customers, a.customer) {
				b = of(a)
				b.windows = append(b.windows, w)
			} else if slices.Contains(r.Tenants, w.tenant) && c.periods[""].has(w.at) {
				r.Notes = ledger.Names(r.Notes, []string{fmt.Sprintf(
					"Some of the usage of %s in this period went to another customer, %s, and isn't shown here.",
					w.tenant, a.customer)})
			}
			if w.aggregate == "last" {
				levels[w] = b
			}
		}
		for _, i := range d.items {
			a := i.account
			a.meter = r.meter(a.lane, a.meter, i.feature)
			of(a).items = append(of(a).items, i)
		}
	}
	for _, l := range r.lines {
		b := of(l.account)
		b.lines, b.formula = append(b.lines, l), cmp.Or(b.formula, string(l.Facts.Formula))
	}
	for a, all := range whole {
		meter := a.meter
		if len(all.windows) > 0 {
			meter = all.windows[0].meter
		}
		if r.q.Lane != "" && r.q.Lane != a.lane || r.q.Meter != "" && r.q.Meter != a.meter && r.q.Meter != meter {
			continue
		}
		for w, b := range levels { // a series keeps its level when its tenant gets another customer
			if b != all {
				all.earlier = append(all.earlier, w)
			}
		}
		for _, p := range c.of(a, meter) {
			b := all.within(p.span)
			b.line, b.now, b.hide, b.heldFor = p.line, r.now(), r.q.Hide, r.config.HeldFor
			b.provider = cmp.Or(r.config.Lanes[a.lane].Provider, "the destination")
			b.sources, b.partial = r.sources.read(), r.sources.failures() != nil
			b.addWindowItems()
			b.addOwnItems(confirmed[all])
			if len(b.windows)+len(b.items) > 0 || b.line != nil {
				r.books = append(r.books, b)
			}
		}
	}
	slices.SortFunc(r.books, func(a, b *book) int {
		return cmp.Or(cmp.Compare(a.meter, b.meter), cmp.Compare(a.customer, b.customer), a.From.Compare(b.From), cmp.Compare(a.lane, b.lane), cmp.Compare(a.mode, b.mode))
	})
}

// mostListed limits Report.Invoices.
const mostListed = 60

// frame fills what stands around the bills.
func (r *reader) frame() {
	from, to := r.At, r.At
	if len(r.Bills) == 0 && !r.At.IsZero() {
		s := r.sources.read()[0].periods[""]
		from, to = s.From, s.To
	}
	for i, b := range r.Bills { // by the shortest period, so that none is passed over
		if i == 0 || b.From.After(from) {
			from = b.From
		}
		if i == 0 || b.To.Before(to) {
			to = b.To
		}
		for _, t := range b.Tenants {
			if t.Name != unknownTenant {
				r.Tenants = append(r.Tenants, t.Name)
			}
		}
	}
	first, latest := r.extent()
	if !first.IsZero() && first.Before(from) {
		r.Earlier = from.Add(-time.Minute)
	}
	if !to.IsZero() && (!to.After(r.now()) || !to.After(latest)) {
		r.Later = to
	}
	for _, l := range r.lines {
		if l.Invoice != "" && !l.ahead() && len(r.Invoices) < mostListed {
			r.Invoices = append(r.Invoices, Listed{
				Invoice: l.Invoice, Meter: l.account.meter, From: l.Start.UTC(), To: l.End.UTC(),
				Quantity: l.Quantity, Status: l.Status, Unsettled: l.Unsettled, Settling: l.Settling,
			})
		}
	}
	r.Tenants, r.Unread = ledger.Names(r.Tenants), r.sources.unread()
	for _, d := range r.sources.read() {
		r.Notes = ledger.Names(r.Notes, d.notes)
	}
	if first := r.sources.all[0]; first.err != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("Invoices may be missing here: database %s keeps them, and can't be read.", first.Label))
	}
	for _, d := range r.sources.read() {
		if d.uncounted != nil && d.now.Sub(*d.uncounted) > time.Minute {
			r.Notes = append(r.Notes, fmt.Sprintf("Usage that was recorded since %s isn't counted yet, and may be missing here.",
				units.Time(*d.uncounted)))
			break
		}
	}
}
