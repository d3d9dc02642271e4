package invoice

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/machine"
)

// emptyGapsSQL empties the gaps $4 and $5 that no longer exist, unless that is because retention has removed their items.
const emptyGapsSQL = emptySQL + `
  FROM unnest($4::text[], $5::text[]) gone (name, which)
 WHERE (exporter, mode, customer, invoice, part) = ($1, $2, gone.name, '', gone.which) AND status <> 'equal' AND period_start > $3`

// survey is the usage of a few customers, from some time on, that no line covers and no invoice will.
type survey struct {
	*records
	since     time.Time
	accounts  map[account]*surveyed
	early     map[string]bool // the customers for whom it is too early to tell
	others    map[string]bool // those whose items came along, since their names have the same hash
	forgotten time.Time
}

// surveyed is an account's gaps, and their items.
type surveyed struct {
	*settle.Survey
	results map[*settle.Gap]*Result
	tenants map[string]bool // with windows in a gap
	carries []*ledger.Entry
	unanswered
}

// depth says how much of a customer's past is read, and which gaps call for more.
type depth struct {
	lines, usage time.Time
	needsMore    func(*settle.Gap) bool
}

// findGaps stores the usage without a line of some customers. It watches those for whom it is too early to tell.
func (c *surveyor) findGaps(ctx context.Context, customers []string, first ...depth) error {
	for _, d := range append(first, depth{usage: c.From, needsMore: func(*settle.Gap) bool { return false }}) {
		var rest []string
		for some := range slices.Chunk(customers, customersAtOnce) {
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

// everybody returns the customers with recent usage or lines.
func (c *surveyor) everybody(ctx context.Context) ([]string, error) {
	since := ledger.Later(c.now.Add(-recent), c.From)
	names, err := c.ledger().Customers(ctx, since)
	if err != nil {
		return nil, err
	}
	stored, err := c.customers(ctx, since)
	if err != nil {
		return nil, err
	}
	return ledger.Names(stored, c.Position.idsOf(names)), nil
}

// sweep is findGaps, but reads old lines only of the customers with a gap, and old usage only for a debt.
func (c *surveyor) sweep(ctx context.Context, customers []string) error {
	since := ledger.Later(c.now.Add(-recent), c.From)
	owed := func(g *settle.Gap) bool { return g.Cause.Rule().Owed }
	return c.findGaps(ctx, customers,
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
	maps.DeleteFunc(s.accounts, func(a account, _ *surveyed) bool { return slices.Contains(customers, a.Customer) })
	return customers
}

// survey reads the items of some customers, and adds each that has no line to its gap.
func (c *surveyor) survey(ctx context.Context, customers []string, d depth) (*survey, error) {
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
		accounts: map[account]*surveyed{}, early: map[string]bool{}, others: map[string]bool{},
	}
	for _, r := range s.lines() {
		s.of(r.Customer, r.Meter)
	}
	var claims []*unlinedUsage
	items := ledger.OfCustomers(slices.AppendSeq(slices.Clone(customers), maps.Keys(s.ids)))
	s.forgotten, err = c.eachRun(ctx, s.since, items, s.runs(customers, s.since), func(it *ledger.Entry) {
		it.Customer = cmp.Or(s.ids[it.Customer], it.Customer)
		if s.meters[it.Meter].Formula == "" {
			return
		} else if !slices.Contains(customers, it.Customer) {
			s.others[it.Customer] = true
			return
		}
		a := s.of(it.Customer, it.Meter)
		if it.SubjectKind == CarryKind {
			a.carries = append(a.carries, it)
		}
		tooEarly := it.At.Before(s.since) && !standsAlone(it)
		cancelled := it.Cancel != nil && !it.Cancel.Abandoned
		if tooEarly || cancelled || it.Abandoned && a.Level {
			return
		}
		says, mayVouch := said.of(it)
		setup := settle.Setup{HasPolicy: c.hasPolicy(it.Meter), SaysWhoPays: says}
		u := &unlinedUsage{Entry: it, Place: a.Place(s.usage(it)).Under(setup, c.now)}
		if standsAlone(it) {
			u.Place = settle.Place{Cause: settle.Expired}
		}
		if u.Cause == settle.Removed && s.isAnswered(u) && !a.wasDecided(it.At, u.Cause) {
			u.Cause = settle.Unpriced
		}
		switch ifPaying, _ := u.Cause.IfPaying(); {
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
	s.addMinor()
	return s, err
}

func (s *survey) of(customer, meter string) *surveyed {
	a := account{Customer: customer, Meter: meter}
	if s.accounts[a] == nil {
		s.accounts[a] = &surveyed{Survey: s.survey(a), results: map[*settle.Gap]*Result{}, tenants: map[string]bool{}}
	}
	return s.accounts[a]
}

func (s *survey) lines() []*Result { return slices.Concat(slices.Collect(maps.Values(s.stored))...) }

func (s *survey) usage(it *ledger.Entry) settle.Usage {
	u := settle.Usage{At: it.At, Accepted: it.Accepted, From: carriedFrom(it), OfWindow: it.SubjectKind == ledger.Window}
	if !it.Abandoned {
		u.Amount = unitsOf(it, s.meters[it.Meter].Formula)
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
		a.results[g] = &Result{
			Line:   Line{Customer: it.Customer, Aliases: s.aliases[it.Customer], Item: it.Meter + "/" + g.Name, MeterID: a.Meter},
			Meter:  it.Meter,
			Causes: []Cause{{}},
			facts:  facts{Meter: it.Meter, Formula: s.meters[it.Meter].Formula, Question: u.question},
		}
	}
	if u.question == nil { // no answer would end all of the gap
		a.results[g].facts.Question = nil
	}
	a.results[g].addUnlined(it)
	if it.SubjectKind == ledger.Window {
		a.tenants[it.TenantKey] = true
	}
}

// lastCall is how long before a period's end a round begins whose items must reach the invoice.
const lastCall = 3 * time.Minute

// keep stores the gaps of a survey, and empties those that it no longer has. It can't judge one that began before its time.
func (c *surveyor) keep(ctx context.Context, s *survey) error {
	found := map[[2]string]Result{} // by customer and part
	for of, a := range s.accounts {
		names := append([]string{of.Customer}, s.aliases[of.Customer]...)
		counts, err := c.counts(ctx, names, of.Meter, slices.Collect(maps.Keys(a.tenants)), a.Gaps)
		if err != nil {
			return err
		}
		a.Balance(counts)
		for _, g := range a.Gaps {
			r := a.results[g]
			if g.Of != nil {
				r = a.results[g.Of].creditOf(g)
			}
			coverMisdated(g, of, s.stored[of.Customer])
			r.judgeUnlined(g)
			for _, it := range a.carries {
				r.noteCarry(it)
			}
			if g.Peak && g.Owed().IsPositive() && (Span{Start: g.Closes.Add(-2 * day), End: g.Closes}).has(s.now) {
				s.early[r.Customer] = true // its carry must shrink with each seat or key that returns
				c.appointments = append(c.appointments, g.Closes.Add(-lastCall), g.Closes)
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
			r.forgotten = !before.Start.After(s.forgotten) ||
				precedes && r.Start.After(before.Start) && !r.End.After(before.End)
			found[key] = r
		case !precedes:
			names = append(names, before.Customer)
			parts = append(parts, before.Item)
		}
	}
	results := slices.SortedFunc(maps.Values(found), func(a, b Result) int { return a.Start.Compare(b.Start) })
	if err := c.keepResults(ctx, results, &c.Events); err != nil {
		return err
	}
	_, err := c.DB.Exec(ctx, emptyGapsSQL, c.Lane, c.Records.Mode(), s.forgotten, names, parts)
	return machine.Wrap("note usage that has got its line", err)
}

// addUnlined adds an item to the result of its gap. The first cause has the usage that only lacks a line.
func (r *Result) addUnlined(it *ledger.Entry) {
	r.noteWithdrawn(it)
	if it.Abandoned {
		return
	}
	i := 0
	if code := fate(it, &r.Line).code; !slices.Contains(missed, code) {
		i = slices.IndexFunc(r.Causes, func(c Cause) bool { return c.Code == code })
		if i < 0 {
			i = len(r.Causes)
			r.Causes = append(r.Causes, Cause{Code: code, Why: "on no line, and " + meanings[code]})
		}
	}
	c := &r.Causes[i]
	if r.facts.Formula != reconcile.Last { // levels don't add up
		c.Quantity = c.Quantity.Sub(unitsOf(it, r.facts.Formula))
	}
	if it.Lacking == "" {
		c.add(it)
		c.shares.add(it, r.facts.Formula, 1)
		r.offer(it)
	}
}

// creditOf returns the empty result for the credits among a gap's items.
func (r *Result) creditOf(g *settle.Gap) *Result {
	credit := &Result{Line: r.Line, Meter: r.Meter, Causes: []Cause{{}}}
	credit.Item = r.Meter + "/" + g.Name
	credit.facts = facts{Meter: r.Meter, Formula: r.facts.Formula, Model: r.facts.Model, ModelIn: r.facts.ModelIn}
	return credit
}

// judgeUnlined sets the result of a gap that has all its items.
func (r *Result) judgeUnlined(g *settle.Gap) {
	rule := g.Cause.Rule()
	causes := r.Causes
	r.Causes = nil
	r.Start = g.Used.Start
	r.End = g.Used.End
	r.facts.Line = lineFacts(r.Line)
	r.facts.Gap = *g
	if !rule.Owed {
		r.facts.Gap = settle.Gap{Place: settle.Place{Cause: g.Cause}}
		r.excuse(fmt.Sprintf("%s of usage is on no line: %s", g.Total, rule.Why))
		return
	}
	r.Status = Equal
	r.Expected = decimal.NewNullDecimal(g.Owed())
	if !g.Covered.IsZero() {
		r.Notes = []string{fmt.Sprintf("the rest of its billing period bills or corrects %s of %s", g.Covered, g.Total)}
	}
	if g.Owed().IsZero() {
		return
	}
	r.Status = Differs
	r.Difference = decimal.NewNullDecimal(g.Owed().Neg())
	first := &causes[0]
	first.Code = Code(rule.Gap)
	first.Why = meanings[first.Code]
	first.Quantity = r.Difference.Decimal
	if rule.Refuses {
		r.facts.Pricing = unproven
	}
	if rule.Refuses && first.Code == NoLine {
		first.Why = "on no line, and " + rule.Why
	}
	for _, c := range causes[1:] {
		first.Quantity = first.Quantity.Sub(c.Quantity)
	}
	slices.SortFunc(causes[1:], func(a, b Cause) int { return cmp.Compare(a.Code, b.Code) })
	r.Causes = slices.DeleteFunc(causes, func(c Cause) bool { return c.Quantity.IsZero() })
}

// A peak is a maximum, or a number of unique keys. If the provider drops a part of a period, the peak starts again, so
// the next line may have the same seats or keys once more. Only the windows can tell.

// unlinedUsage is an item, and its place.
type unlinedUsage struct {
	*ledger.Entry
	settle.Place
	mayVouch, vouched bool
	saidFree          bool // by the application
	question          *question
}
