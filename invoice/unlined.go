package invoice

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// gap is a customer's usage of a meter between two lines, which has the same reason for being on neither.
type gap struct {
	Result
	all, accepted cell
	items         Cause
}

// emptyGapsSQL empties the gaps that no longer exist, unless that is because retention has removed their items.
const emptyGapsSQL = `
UPDATE weir.invoice_lines
   SET status = 'equal', lacks = 0, compared_at = now(),
       result = result - '{causes,why}'::text[] || '{"status": "equal", "expected": "0", "difference": null}'
 WHERE exporter = $1 AND mode = $2 AND invoice = '' AND status <> 'equal' AND period_start > $4
   AND (customer = ANY ($3) OR $3::text[] IS NULL)
   AND (customer, part) NOT IN (SELECT * FROM unnest($5::text[], $6::text[]))`

// dropGapsSQL removes the empty gaps about which nothing was decided.
const dropGapsSQL = `
DELETE FROM weir.invoice_lines
 WHERE exporter = $1 AND invoice = '' AND status = 'equal' AND carries = 0 AND written_off = 0`

// unlined stores the usage that no line covers and no invoice will, of some customers, or of all for nil. subscriptions
// are theirs. It returns the customers for whom it is too early to tell.
func (c *Config) unlined(ctx context.Context, customers []string, subscriptions []Subscription, p *progress, now time.Time) (early []string, err error) {
	meters, err := c.Records.MetersByEvent(ctx)
	if err != nil {
		return nil, err
	}
	stored, err := c.load(ctx, customers, time.Time{})
	if err != nil {
		return nil, err
	}
	accounts := newAccounts(stored, subscriptions, p.Position.Drafts)
	gaps := map[[2]string]*gap{}
	forgotten, err := c.eachUsage(ctx, p.From, customers, func(it, cancel *item, u reconcile.Usage) {
		m := meters[u.Meter]
		if m.Formula == "" || u.At.Before(p.From) || it.abandoned || cancel != nil && !cancel.abandoned ||
			customers != nil && !slices.Contains(customers, u.Customer) {
			return
		}
		why, after := accounts[u.Customer].place(u, m.ID, now)
		if why == tooEarly && !slices.Contains(early, u.Customer) {
			early = append(early, u.Customer)
		}
		if why == billed || why == tooEarly {
			return
		}
		key := [2]string{u.Customer, fmt.Sprintf("%s/%s/%d", u.Meter, why, max(after.Unix(), 0))}
		if gaps[key] == nil {
			g := &gap{Result: Result{Line: Line{Customer: u.Customer, Item: key[1], MeterID: m.ID}, Meter: u.Meter, Why: onPurpose[why]}}
			g.facts.Meter, g.facts.Formula, gaps[key] = u.Meter, m.Formula, g
		}
		gaps[key].add(it, u)
	}, func(*item) {})
	if err != nil {
		return nil, err
	}
	var found []Result
	names, parts := []string{}, []string{}
	for key, g := range gaps {
		if !g.judge() {
			continue
		}
		i := slices.IndexFunc(accounts[g.Customer].gaps, func(r *Result) bool { return r.Item == g.Item })
		g.forgotten = i >= 0 && !accounts[g.Customer].gaps[i].Start.After(forgotten)
		found, names, parts = append(found, g.Result), append(names, key[0]), append(parts, key[1])
	}
	if err := c.store(ctx, found); err != nil {
		return nil, err
	}
	_, err = c.DB.Exec(ctx, emptyGapsSQL, c.Lane, c.Records.Mode(), customers, forgotten, names, parts)
	return early, machine.Wrap("note usage that has got its line", err)
}

func (g *gap) add(it *item, u reconcile.Usage) {
	minute := u.At.Truncate(time.Minute)
	if g.Start.IsZero() || minute.Before(g.Start) {
		g.Start = minute
	}
	if !minute.Before(g.End) {
		g.End = minute.Add(time.Minute)
	}
	g.all.add(it.rank(), u)
	if it.accepted != nil && it.state != machine.Rejected {
		g.accepted.add(it.ID, u)
		g.facts.offer(it)
		g.items.Items++
		g.items.Examples = append(g.items.Examples, it.ID)
		slices.Sort(g.items.Examples)
		g.items.Examples = g.items.Examples[:min(g.items.Items, maxExamples)]
	}
}

// judge sets the result. It returns false if the usage adds up to nothing.
func (g *gap) judge() bool {
	value := func(c *cell) decimal.Decimal {
		switch g.facts.Formula {
		case reconcile.Count:
			return decimal.NewFromInt(c.events)
		case reconcile.Last:
			return c.level
		}
		return c.sum
	}
	all, accepted := value(&g.all), value(&g.accepted)
	g.facts.Line, g.Status = lineFacts(g.Line), NotCompared
	if g.Why != "" {
		g.Why = fmt.Sprintf("%s of usage is on no line: %s", all, g.Why)
		return !all.IsZero()
	}
	g.Status, g.Expected, g.Difference = Differs, decimal.NewNullDecimal(all), decimal.NewNullDecimal(all.Neg())
	if !accepted.IsZero() {
		g.Causes = []Cause{{Code: NoLine, Quantity: accepted.Neg(), Items: g.items.Items, Examples: g.items.Examples, Why: meanings[NoLine]}}
	}
	if !all.Equal(accepted) {
		g.Causes = append(g.Causes, Cause{Code: Unsent, Quantity: accepted.Sub(all), Why: "on no line, and not accepted either"})
	}
	return !all.IsZero()
}
