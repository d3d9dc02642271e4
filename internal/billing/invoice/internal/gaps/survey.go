package gaps

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// survey is the usage of a few customers, from some time on, that no line covers and no invoice will.
type survey struct {
	*records
	since     time.Time
	accounts  map[verdict.Account]*surveyed
	early     map[string]bool // the customers for whom it is too early to tell
	others    map[string]bool // those whose items came along, since their names have the same hash
	forgotten time.Time
}

// surveyed is an account's gaps, and their items.
type surveyed struct {
	*settle.Survey
	results map[*settle.Gap]*verdict.Result
	tenants map[string]bool // with windows in a gap
	carries []*ledger.Entry
	unanswered
	unmatched
}

// depth says how much of a customer's past is read, and which gaps call for more.
type depth struct {
	lines, usage time.Time
	needsMore    func(*settle.Gap) bool
}

// FindGaps stores the usage without a line of some customers. It watches those for whom it is too early to tell.
func (c *Surveyor) FindGaps(ctx context.Context, customers []string) error {
	return c.search(ctx, customers)
}

// search is FindGaps, but first tries some lesser depths, and goes on only with the customers who need more.
func (c *Surveyor) search(ctx context.Context, customers []string, first ...depth) error {
	for _, d := range append(first, depth{usage: c.From, needsMore: func(*settle.Gap) bool { return false }}) {
		var rest []string
		for some := range slices.Chunk(customers, progress.CustomersAtOnce) {
			s, err := c.survey(ctx, some, d)
			if err != nil {
				return err
			}
			rest = append(rest, s.without(d.needsMore)...)
			rest = slices.AppendSeq(rest, maps.Keys(s.others))
			c.leaveOutClocks(ctx, s)
			if err := c.keep(ctx, s); err != nil {
				return err
			}
			c.noteUnsure(s)
			c.Watched = slices.AppendSeq(c.Watched, maps.Keys(s.early))
		}
		customers = ledger.Names(rest)
	}
	return nil
}

// Everybody returns the customers with recent usage or lines.
func (c *Surveyor) Everybody(ctx context.Context) ([]string, error) {
	since := ledger.Later(c.Now.Add(-store.Recent), c.From)
	names, err := c.Ledger().Customers(ctx, since)
	if err != nil {
		return nil, err
	}
	stored, err := store.Customers(ctx, c.Config, since)
	if err != nil {
		return nil, err
	}
	return ledger.Names(stored, c.Position.IdsOf(names)), nil
}

// Sweep is FindGaps, but reads old lines only of the customers with a gap, and old usage only for a debt.
func (c *Surveyor) Sweep(ctx context.Context, customers []string) error {
	since := ledger.Later(c.Now.Add(-store.Recent), c.From)
	owed := func(g *settle.Gap) bool { return g.Cause.Rule().Owed }
	return c.search(ctx, customers,
		depth{lines: since, usage: since, needsMore: func(*settle.Gap) bool { return true }},
		depth{usage: since, needsMore: owed})
}

// without takes the customers out of a survey who have a new or recorded gap that meets a condition, and returns them.
func (s *survey) without(meets func(*settle.Gap) bool) (customers []string) {
	for a, found := range s.accounts {
		recorded := slices.ContainsFunc(found.Recorded, func(g settle.Gap) bool { return meets(&g) })
		if recorded || slices.ContainsFunc(found.Gaps, meets) {
			customers = append(customers, a.Customer)
			delete(s.stored, a.Customer)
		}
	}
	maps.DeleteFunc(s.accounts, func(a verdict.Account, _ *surveyed) bool { return slices.Contains(customers, a.Customer) })
	return customers
}

// survey reads the items of some customers, and adds each that has no line to its gap.
func (c *Surveyor) survey(ctx context.Context, customers []string, d depth) (*survey, error) {
	said, err := c.whoPays()
	if err != nil {
		return nil, err
	}
	known, err := c.read(ctx, customers, d.lines)
	if err != nil {
		return nil, err
	}
	s := &survey{
		records: known, since: d.usage,
		accounts: map[verdict.Account]*surveyed{}, early: map[string]bool{}, others: map[string]bool{},
	}
	for _, r := range s.lines() {
		s.of(r.Customer, r.Meter)
	}
	var claims []*unlinedUsage
	items := ledger.OfCustomers(slices.AppendSeq(slices.Clone(customers), maps.Keys(s.ids)))
	s.forgotten, err = c.EachRun(ctx, s.since, items, s.runs(customers, s.since), func(it *ledger.Entry) {
		it.Customer = cmp.Or(s.ids[it.Customer], it.Customer)
		if s.meters[it.Meter].Formula == "" {
			return
		} else if !slices.Contains(customers, it.Customer) {
			s.others[it.Customer] = true
			return
		}
		a := s.of(it.Customer, it.Meter)
		if it.SubjectKind == ledger.Carry {
			a.carries = append(a.carries, it)
		}
		tooEarly := it.At.Before(s.since) && !verdict.StandsAlone(it)
		cancelled := it.Cancel != nil && !it.Cancel.Abandoned
		if tooEarly || cancelled || it.Abandoned && a.Level {
			return
		}
		says, mayVouch := said.of(it)
		setup := settle.Setup{HasPolicy: c.HasPolicy(it.Meter), SaysWhoPays: says}
		u := &unlinedUsage{Entry: it, Place: a.Place(s.usage(it)).Under(setup, c.Now)}
		if verdict.StandsAlone(it) {
			u.Place = settle.Place{Cause: settle.Expired}
		}
		if u.Cause == settle.Removed && s.isAnswered(u) && !a.wasDecided(it.At, u.Cause) {
			u.Cause = settle.Unpriced
		}
		ifPaying, _ := u.Cause.IfPaying()
		if ifPaying != u.Cause {
			a.unpriced = a.unpriced.Add(s.usage(it).Amount)
		}
		switch {
		case ifPaying == u.Cause || u.Due || a.Exempts(it.At):
			s.add(u)
		case mayVouch || says && !s.isAnswered(u):
			u.mayVouch = mayVouch
			claims = append(claims, u)
		default:
			s.addUnvouched(u, false)
		}
	})
	if err != nil {
		return nil, err
	}
	err = c.addClaims(ctx, s, claims)
	s.addCorrections()
	s.addMinor()
	return s, err
}

func (s *survey) of(customer, meter string) *surveyed {
	a := verdict.Account{Customer: customer, Meter: meter}
	if s.accounts[a] == nil {
		s.accounts[a] = &surveyed{Survey: s.survey(a), results: map[*settle.Gap]*verdict.Result{}, tenants: map[string]bool{}}
	}
	return s.accounts[a]
}

func (s *survey) lines() []*verdict.Result {
	return slices.Concat(slices.Collect(maps.Values(s.stored))...)
}

func (s *survey) usage(it *ledger.Entry) settle.Usage {
	u := settle.Usage{At: it.At, Accepted: it.Accepted, From: carriedFrom(it), OfWindow: it.SubjectKind == ledger.Window}
	if !it.Abandoned {
		u.Amount = verdict.UnitsOf(it, s.meters[it.Meter].Formula)
	}
	return u
}

// add adds usage to its gap, if it has one.
func (s *survey) add(u *unlinedUsage) {
	it := u.Entry
	a := s.of(it.Customer, it.Meter)
	if u.Due && u.Last {
		s.early[it.Customer] = true
	}
	usage := s.usage(it)
	usage.PassedOn = usage.OfWindow && u.Next != "" && cmp.Or(it.Attempted, it.InsertedAt).After(u.End)
	g := a.Add(usage, u.Place)
	if g == nil {
		return
	}
	if a.results[g] == nil {
		a.results[g] = &verdict.Result{
			Customer: it.Customer, Aliases: s.aliases[it.Customer], Item: it.Meter + "/" + g.Name, MeterID: a.Meter,
			Meter:  it.Meter,
			Causes: []verdict.Cause{{}},
			Facts:  verdict.Facts{Meter: it.Meter, Formula: s.meters[it.Meter].Formula, Question: u.question},
		}
	}
	if u.question == nil { // no answer would end all of the gap
		a.results[g].Facts.Question = nil
	}
	a.results[g].AddUnlined(it)
	if it.SubjectKind == ledger.Window {
		a.tenants[it.TenantKey] = true
	}
}

// lastCall is how long before a period's end a round begins whose items must reach the invoice.
const lastCall = 3 * time.Minute

// keep stores the gaps of a survey, and empties those that it no longer has. It can't judge one that began before its time.
func (c *Surveyor) keep(ctx context.Context, s *survey) error {
	found := map[[2]string]verdict.Result{} // by customer and part
	for of, a := range s.accounts {
		names := append([]string{of.Customer}, s.aliases[of.Customer]...)
		counts, err := c.Counts(ctx, names, of.Meter, slices.Collect(maps.Keys(a.tenants)), a.Gaps)
		if err != nil {
			return err
		}
		a.Balance(counts)
		for _, g := range a.Gaps {
			r := a.results[g]
			if g.Of != nil {
				r = a.results[g.Of].CreditOf(g)
			}
			coverMisdated(g, of, s.stored[of.Customer])
			r.JudgeUnlined(g)
			if a.awaitsSignUp && g.Cause == settle.Unsubscribed {
				r.Facts.AwaitsSignUp = g.Total
			}
			for _, it := range a.carries {
				r.NoteCarry(it)
			}
			if g.Peak && g.Owed().IsPositive() && (feeds.Span{Start: g.Closes.Add(-48 * time.Hour), End: g.Closes}).Has(s.now) {
				s.early[r.Customer] = true // its carry must shrink with each seat or key that returns
				c.Appointments = append(c.Appointments, g.Closes.Add(-lastCall), g.Closes)
			}
			if !g.Total.IsZero() || !g.Owed().IsZero() {
				found[[2]string{r.Customer, r.Item}] = *r
			}
		}
	}
	var names, parts []string
	for _, before := range s.lines() {
		precedes := before.Start.Before(s.since.Truncate(time.Minute))
		key := [2]string{before.Customer, before.Item}
		switch r, exists := found[key]; {
		case before.Invoice != "":
		case exists:
			r.Forgotten = !before.Start.After(s.forgotten) ||
				precedes && r.Start.After(before.Start) && !r.End.After(before.End)
			found[key] = r
		case !precedes:
			names = append(names, before.Customer)
			parts = append(parts, before.Item)
		}
	}
	results := slices.SortedFunc(maps.Values(found), func(a, b verdict.Result) int { return a.Start.Compare(b.Start) })
	if err := store.Keep(ctx, c.Config, results, &c.Events); err != nil {
		return err
	}
	return store.EmptyGaps(ctx, c.Config, names, parts, s.forgotten)
}

// A peak is a maximum, or a number of unique keys. If the provider drops a part of a period, the peak starts again, so
// the next line may have the same seats or keys once more. Only the windows can tell.

// unlinedUsage is an item, and its place.
type unlinedUsage struct {
	*ledger.Entry
	settle.Place
	mayVouch, vouched bool
	saidFree          bool // by the application
	question          *verdict.Question
}

// carriedFrom names the line or gap whose usage an entry carries, or is "". See verdict.Result.CarryRef.
func carriedFrom(e *ledger.Entry) string {
	if e.SubjectKind != ledger.Carry {
		return ""
	}
	return strings.TrimPrefix(verdict.CarrySource(e), path.Join(e.Customer, e.Meter)+"/")
}

// coverMisdated takes the corrections out of a gap that the next price's line already lists.
func coverMisdated(g *settle.Gap, of verdict.Account, stored []*verdict.Result) {
	for _, l := range stored {
		if l.Meter == of.Meter && l.Subscription == g.Subscription && l.Start.Equal(g.End.Truncate(time.Minute)) {
			g.Covered = g.Covered.Add(settle.Common(g.Owed(), l.Facts.Misdated))
		}
	}
}
