package invoice

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/machine"
)

// A line also has what other lanes have sent to the same account, as the lane itself has under an earlier name. Only
// their items that the line can have are counted. What they have missed is theirs to settle, so nothing is carried twice.

// otherLanesSQL returns the lanes that surely have the account of the lane $1, in the mode $2.
const otherLanesSQL = `
SELECT DISTINCT other.exporter
  FROM weir.lane_facts own
  JOIN weir.lane_facts other USING (mode, fact, value)
 WHERE own.exporter = $1 AND other.exporter <> $1 AND mode = $2 AND fact IN ('account', 'key')
   AND weir.same_account(jsonb_build_object('lane', own.exporter, 'mode', mode, 'account', own.account),
                         jsonb_build_object('lane', other.exporter, 'mode', mode, 'account', other.account))`

// sameAccount reads the items of such a lane, which may have named the account where this one doesn't.
type sameAccount struct{ ledger.Records }

func (r sameAccount) Usage(it *machine.Item) (ledger.Usage, bool) {
	if u, readable := r.Records.Usage(it); readable {
		return u, true
	}
	unnamed := *it
	unnamed.Account = ""
	return r.Records.Usage(&unnamed)
}

// addOtherLanes adds those items to the tallies.
func (c *comparison) addOtherLanes(ctx context.Context) error {
	if len(c.tallies) == 0 {
		return nil
	}
	lanes, err := fetch.Values[string](ctx, c.DB, "look for lanes with the same account", otherLanesSQL, c.Lane, c.Records.Mode())
	if err != nil {
		return err
	}
	doubtful := map[*tally][]*ledger.Entry{} // accepted while the invoice was a draft
	for _, lane := range lanes {
		err := c.eachOfLane(ctx, lane, func(t *tally, it *ledger.Entry) {
			switch fate(it, &t.Line).code {
			case "":
				c.addOfOtherLane(t, it)
			case JustBefore, DuringGrace:
				doubtful[t] = append(doubtful[t], it)
			}
		})
		if err != nil {
			return err
		}
	}
	for t, items := range doubtful {
		r := read(t)
		if expected := r.value(nil); r.matches(expected) || t.formula != reconcile.Last && t.Quantity.LessThan(expected) {
			continue
		}
		for _, it := range items {
			c.addOfOtherLane(t, it)
		}
	}
	return nil
}

// eachOfLane calls do for each of another lane's items and each line whose period has it.
func (c *comparison) eachOfLane(ctx context.Context, lane string, do func(*tally, *ledger.Entry)) error {
	named := map[string][]*tally{}
	var lines []*Result
	var customers []string
	since := c.tallies[0].Start
	for _, t := range c.tallies {
		for _, name := range t.names() {
			named[name] = append(named[name], t)
		}
		customers = append(customers, t.names()...)
		lines = append(lines, t.Result)
		since = ledger.Earlier(since, t.Start)
	}
	parts := c.ledger()
	for i := range parts {
		parts[i].Lane = lane
		parts[i].Records = sameAccount{c.Records}
	}
	q := c.query(since, ledger.OfCustomers(ledger.Names(customers)).StampedSince(since), lineRuns(lines, false))
	forgotten, err := parts.Read(ctx, q, func(it *ledger.Entry) {
		for _, t := range named[it.Customer] {
			if t.Meter == it.Meter && t.span().has(it.At) && it.Cancel == nil && !t.leavesToNamesake(it) {
				do(t, it)
			}
		}
	})
	c.forgotten = ledger.Later(c.forgotten, forgotten)
	return err
}

func (c *comparison) addOfOtherLane(t *tally, it *ledger.Entry) {
	t.onlyOfOthers = t.onlyOfOthers || len(t.cells) == 0
	t.addToCell(class{}, it)
	t.size = t.size.Add(it.Value.Abs()).Add(it.Rest().Sum)
	t.fractions = t.fractions || !it.Value.IsInteger()
	if it.SubjectKind == ledger.Window {
		c.tenants[it.Customer][it.TenantKey] = true
	} else {
		t.byHand = true
	}
}
