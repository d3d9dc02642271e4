package invoice

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// emptyGapsSQL empties the gaps $4 and $5 that no longer exist, unless that is because retention has removed their items.
const emptyGapsSQL = emptySQL + `
  FROM unnest($4::text[], $5::text[]) gone (name, which)
 WHERE (exporter, mode, customer, invoice, part) = ($1, $2, gone.name, '', gone.which) AND status <> 'equal' AND period_start > $3`

// dropGapsSQL removes the empty gaps about which nothing was decided.
const dropGapsSQL = `
DELETE FROM weir.invoice_lines
 WHERE exporter = $1 AND invoice = '' AND status = 'equal' AND carries = 0 AND written_off = 0`

// survey is the usage from some time on that no line covers and no invoice will.
type survey struct {
	since     time.Time
	accounts  map[string]account
	gaps      map[[2]string]*gap // by customer and part
	early     []string           // the customers for whom it is too early to tell
	forgotten time.Time
	aliases   map[string][]string // by customer
}

// surveyor looks for usage without a line.
type surveyor struct {
	*Config
	*progress
	now           time.Time
	subscriptions []Subscription // of the customers that it is asked about
}

// unlined stores the usage without a line of some customers. It returns those for whom it is too early to tell.
func (c surveyor) unlined(ctx context.Context, customers []string) (early []string, err error) {
	s, err := c.survey(ctx, customers, c.From)
	if err != nil {
		return nil, err
	}
	return s.early, c.keep(ctx, s)
}

// sweep is unlined for all customers. It reads older usage only of those who have recent usage that waits for a person.
func (c surveyor) sweep(ctx context.Context) (early []string, err error) {
	since := c.now.Add(-2 * lookBack)
	if !since.After(c.From) {
		return c.unlined(ctx, nil)
	}
	s, err := c.survey(ctx, nil, since)
	if err == nil { // with all their lines, which tell whether they ever had a price
		s, err = c.survey(ctx, s.customers(func(*Result) bool { return true }), since)
	}
	if err != nil {
		return nil, err
	}
	whole := s.customers(func(r *Result) bool { return r.Why == "" && (r.Status != Equal || r.End.After(since)) })
	for _, customer := range whole {
		delete(s.accounts, customer)
	}
	maps.DeleteFunc(s.gaps, func(key [2]string, _ *gap) bool { _, known := slices.BinarySearch(whole, key[0]); return known })
	if err := c.keep(ctx, s); err != nil {
		return nil, err
	}
	_, err = c.unlined(ctx, whole)
	return s.early, err
}

// customers returns those for whom it is too early to tell, or who have a new or stored gap that fits.
func (s *survey) customers(fits func(*Result) bool) []string {
	var found []string
	for key, g := range s.gaps {
		if fits(&g.Result) {
			found = append(found, key[0])
		}
	}
	for customer, a := range s.accounts {
		if slices.ContainsFunc(a.gaps, fits) {
			found = append(found, customer)
		}
	}
	return ledger.Names(s.early, found)
}

// survey reads the usage of some customers and all their lines, or for nil everybody's usage and recent lines.
func (c surveyor) survey(ctx context.Context, customers []string, since time.Time) (*survey, error) {
	meters, err := c.Records.MetersByEvent(ctx)
	if err != nil {
		return nil, err
	}
	var linesSince time.Time
	if customers == nil && since.After(c.From) {
		linesSince = since
	}
	stored, err := c.load(ctx, customers, linesSince)
	if err != nil {
		return nil, err
	}
	known, aliases := directory(stored, c.subscriptions)
	items := ledger.OfAnyCustomer
	if customers != nil {
		names := slices.Clone(customers)
		for _, customer := range customers {
			names = append(names, aliases[customer]...)
		}
		items = ledger.OfCustomers(names)
	}
	asked := ledger.Names(customers)
	s := &survey{since: since, accounts: newAccounts(stored, c.subscriptions, c.Position.Drafts, &c.Prices), gaps: map[[2]string]*gap{}}
	s.aliases = aliases
	payers, err := c.payers(ctx)
	if err != nil {
		return nil, err
	}
	var claims []*unlinedUsage
	carries := map[string][]*ledger.Entry{} // by customer
	s.forgotten, err = c.eachEntry(ctx, since, items, func(it *ledger.Entry) {
		if it.Kind != ledger.Used {
			return
		}
		it.Customer = cmp.Or(known[it.Customer], it.Customer)
		if it.SubjectKind == CarryKind && strings.HasPrefix(it.SubjectRef, it.Customer+"//") {
			carries[it.Customer] = append(carries[it.Customer], it)
		}
		m := meters[it.Meter]
		if _, wanted := slices.BinarySearch(asked, it.Customer); customers != nil && !wanted ||
			m.Formula == "" || it.At.Before(since) || it.Abandoned || it.Cancel != nil && !it.Cancel.Abandoned {
			return
		}
		says, mayVouch := payers.of(it)
		a := s.accounts[it.Customer]
		u := &unlinedUsage{Entry: it, meter: m, optedIn: says || c.hasPolicy(it.Meter)}
		if u.place, u.after = a.place(it, m.ID, c.now); u.place == lost {
			u.pricing = a.pricing(u, c.From)
			u.debt = a.debtOf(u)
			// Each subscription is owed its own level. That renames gaps, which an earlier release may have settled.
			if m.Formula == reconcile.Last && u.optedIn {
				u.after = ledger.Later(u.after, a.endedBefore(it.At))
			}
		}
		if u.itemized && u.pricing == priceUnproven && c.hasPolicy(it.Meter) {
			a.placeInItem(u)
		}
		if u.pricing == priceAbsent || u.place == billed && mayVouch && a.lacksPrice(u) {
			u.place = unpriced
		}
		switch {
		case u.place == billed:
		case u.place == tooEarly:
			s.watch(it.Customer)
		case mayVouch && graces[u.place] > 0 && !a.exempts(it.At):
			claims = append(claims, u)
		default:
			s.add(u)
		}
	})
	if err == nil {
		err = c.addClaims(ctx, s, claims)
	}
	for _, g := range s.gaps {
		for _, it := range carries[g.Customer] {
			g.noteCarry(it)
		}
	}
	return s, err
}

// watch notes that it is too early to tell about a customer.
func (s *survey) watch(customer string) {
	if !slices.Contains(s.early, customer) {
		s.early = append(s.early, customer)
	}
}

// add adds usage to its gap.
func (s *survey) add(u *unlinedUsage) {
	name := string(u.place)
	why := onPurpose[u.place]
	if u.vouched {
		name = string(faults[u.place])
		why = ""
	}
	key := [2]string{u.Customer, fmt.Sprintf("%s/%s/%d", u.Meter, name, max(u.after.Unix(), 0))}
	if s.gaps[key] == nil {
		s.gaps[key] = &gap{cause: faults[u.place], Result: Result{
			Line:  Line{Customer: u.Customer, Aliases: s.aliases[u.Customer], Item: key[1], MeterID: u.meter.ID},
			Meter: u.Meter,
			Why:   why,
			facts: facts{Meter: u.Meter, Formula: u.meter.Formula},
		}}
	}
	g := s.gaps[key]
	g.facts.Itemized = g.facts.Itemized || u.itemized
	g.add(u.Entry, u.pricing)
	if u.place == lost && u.Arrived() {
		g.owe(u.Entry, u.debt)
	}
}

// keep stores the gaps of a survey, and empties those that it no longer has. It can't judge one that began before its time.
func (c surveyor) keep(ctx context.Context, s *survey) error {
	var found []Result
	for key, g := range s.gaps {
		if !g.judge() {
			delete(s.gaps, key)
			continue
		}
		g.resumes, g.restarted = s.accounts[g.Customer].restarted(g)
		g.facts.Proven = s.accounts[g.Customer].proves(g, c.now)
		stored := s.accounts[g.Customer].gaps
		if i := slices.IndexFunc(stored, func(r *Result) bool { return r.Item == g.Item }); i >= 0 {
			g.forgotten = !stored[i].Start.After(s.forgotten) || s.precedes(stored[i]) && !g.End.After(stored[i].End)
		}
		found = append(found, g.Result)
	}
	if err := c.store(ctx, found, nil); err != nil {
		return err
	}
	var names, parts []string
	for customer, a := range s.accounts {
		for _, r := range a.gaps {
			if s.gaps[[2]string{customer, r.Item}] == nil && !s.precedes(r) {
				names, parts = append(names, customer), append(parts, r.Item)
			}
		}
	}
	_, err := c.DB.Exec(ctx, emptyGapsSQL, c.Lane, c.Records.Mode(), s.forgotten, names, parts)
	return machine.Wrap("note usage that has got its line", err)
}

func (s *survey) precedes(r *Result) bool { return r.Start.Before(s.since.Truncate(time.Minute)) }

// addClaims adds usage that may be vouched for to a survey. It watches a customer whose usage is too recent to tell.
func (c surveyor) addClaims(ctx context.Context, s *survey, claims []*unlinedUsage) error {
	if err := c.noteVouched(ctx, claims); err != nil {
		return err
	}
	failed := map[string]bool{} // has the customers who are vouched for
	for _, u := range claims {
		seen := c.now
		if v := c.Position.Visits[u.Customer]; v != nil {
			seen = v.Read
		}
		due := u.At.Add(graces[u.place])
		if u.vouched {
			failed[u.Customer] = failed[u.Customer] || !due.After(seen)
		}
		if !u.vouched || !due.After(seen) {
			s.add(u)
		} else if v := c.Position.Visits[u.Customer]; v != nil && (v.Due.IsZero() || due.Before(v.Due)) {
			v.Due = due
		}
	}
	for customer, has := range failed {
		if !has {
			s.watch(customer)
		}
	}
	return nil
}
