package compare

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// linesSQL begins a statement about the windows of the lines $3 to $6, which it numbers. It lists each line's tenants and
// meters, and its two bounds. A bound is the edge in its minute, if weir has one. $7 has the tenants that the customers'
// items name, $8 says which lines are Sharp, and $9 by when each has begun.
const linesSQL = `
WITH lines AS MATERIALIZED (
    SELECT l.*, t.tenant_key, m.meter,
           EXISTS (SELECT FROM weir.tenants WHERE tenant_key = t.tenant_key AND state = 'moved') AS moved
      FROM unnest($3::text[], $4::timestamptz[], $5::timestamptz[], $6::bool[], $8::bool[], $9::timestamptz[])
           WITH ORDINALITY l (customer, begins, ends, whole, cuts, begun_by, n),
           LATERAL (SELECT c.tenant_key FROM weir.customers c WHERE hashtext(c.customer) = hashtext(l.customer) AND c.customer = l.customer AND c.exporter = $1
                     UNION
                    SELECT y.tenant_key FROM weir.payers y
                     WHERE hashtext(y.customer) = hashtext(l.customer) AND y.customer = l.customer AND y.exporter = $1
                     UNION
                    SELECT l.customer
                     UNION
                    SELECT jsonb_object_keys((SELECT $7::text::jsonb) -> l.customer)) t,
           (SELECT meter FROM weir.meters WHERE exporter = $1 UNION SELECT meter FROM weir.cutovers WHERE route ->> 'lane' = $1) m
), bounds AS (
    SELECT l.*, b = l.begins AS opens, coalesce(e.at, b) AS at, e.kind, l.cuts AND coalesce(e.at, b) = b AS sharp
      FROM lines l
     CROSS JOIN unnest(ARRAY[l.begins, l.ends]) b
      LEFT JOIN LATERAL (
           SELECT e.at, coalesce(e.kinds ->> l.meter, e.kind) AS kind FROM weir.edges e
            WHERE e.tenant_key = l.tenant_key AND e.at >= b AND e.at < b + interval '1 minute' AND (l.meter = ANY (e.meters)) IS NOT FALSE
            ORDER BY e.at DESC
            LIMIT 1) e ON true
)`

// find runs a statement that begins with linesSQL in all databases. Its rows have the columns of ledger.Windows, a
// line's number, and the fields of a finding from meter on. It returns those that the lane sends to the line's customer
// and meter.
func (c *comparison) find(ctx context.Context, sql string, lines []*verdict.Tally) ([]verdict.Finding, error) {
	var all []verdict.Finding
	for some := range slices.Chunk(lines, linesAtOnce) {
		found, err := c.findAmong(ctx, some, sql)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// linesAtOnce keeps a statement small. A relay's sessions join only by nested loops, so its time grows quadratically.
const linesAtOnce = 100

// extent is all that a statement knows of a line, under one name of its customer. An invoice's lines usually share one.
type extent struct {
	customer   string
	start, end time.Time
	begunBy    time.Time
	whole      bool // it starts with its invoice's period
	sharp      bool
}

func (c *comparison) findAmong(ctx context.Context, some []*verdict.Tally, sql string) ([]verdict.Finding, error) {
	tenants := map[string]map[string]bool{}
	var lines [][]*verdict.Tally // by the number of their extent
	numbers := map[extent]int{}
	var customers []string
	var starts, ends, begunBy []time.Time
	var whole, sharp []bool
	for _, t := range some {
		for _, name := range t.Names() {
			tenants[name] = c.sheet.Tenants[name]
			e := extent{customer: name, start: t.Start, end: t.End, begunBy: t.BegunBy(), sharp: t.Sharp}
			e.whole = !cmp.Or(t.InvoiceStart, t.Start).Before(t.Start)
			if n, known := numbers[e]; known {
				lines[n] = append(lines[n], t)
				continue
			}
			numbers[e] = len(lines)
			lines = append(lines, []*verdict.Tally{t})
			customers = append(customers, name)
			starts = append(starts, t.Start)
			ends = append(ends, t.End)
			begunBy = append(begunBy, e.begunBy)
			whole = append(whole, e.whole)
			sharp = append(sharp, t.Sharp)
		}
	}
	named, _ := json.Marshal(tenants) // texts: it can't fail
	found := make([][]verdict.Finding, len(c.Ledger()))
	err := c.Ledger().AtOnce(ctx, func(ctx context.Context, i int, d ledger.Part) error {
		var n int
		var f verdict.Finding
		return d.EachWindow(ctx, ledger.Windows{
			SQL:     sql,
			Args:    []any{customers, starts, ends, whole, string(named), sharp, begunBy},
			Columns: []any{&n, &f.Meter, &f.At, &f.Flag, &f.Amount},
			Sent:    true,
		}, func(tenant string, u ledger.Usage) {
			f.Tenant = tenant
			f.Database = d.Label
			for _, f.Line = range lines[n-1] {
				if u.Customer == customers[n-1] && u.Meter == f.Line.Meter {
					found[i] = append(found[i], f)
				}
			}
		})
	})
	return slices.Concat(found...), err
}

// A line that equals the items is still wrong if raw usage was added up across its bounds, or a maximum within other
// ones. That happens if weir learns of a period late or never, and can't read the rows again.

//go:embed crossing.sql
var crossingSteps string

// crossingSQL returns the windows that don't fit the lines' bounds.
var crossingSQL = linesSQL + ",\n" + crossingSteps

// doubtBounds looks for windows that don't fit the lines' bounds.
func (c *comparison) doubtBounds(ctx context.Context) error {
	found, err := c.find(ctx, crossingSQL, c.sheet.Tallies)
	c.sheet.DoubtBounds(found, c.asker(ctx))
	return err
}

// Only the latest of several levels becomes an item, so the items can't show that a line's own level was never sent.
// The windows can.

//go:embed levels.sql
var levelsSteps string

// levelsSQL returns the level that a database's windows give each line.
var levelsSQL = linesSQL + ",\n" + levelsSteps

// addLevels reads the levels that the windows give the lines.
func (c *comparison) addLevels(ctx context.Context) error {
	found, err := c.find(ctx, levelsSQL, c.sheet.Levels())
	c.sheet.AddLevels(found)
	return err
}

// A maximum goes on across a change of price, and its items add up to it only over the whole period. If it is lowered,
// the old price's items may keep the wrong one, and the new price's make up for that: by a negative item, which the
// provider may not bill, or by gains that are never sent. Both lines then equal their items. The windows know better.
// The reverse happens too: the new price has billed a late gain, and its correction is dated before the change.

// surplusSQL returns by how much a series' items before a change of price exceed its lowered maximum. They may
// also be below it, since the new price bills late gains. That only counts as far as corrections after the change have
// caused it. The flag says that the line begins at that change. A window that is due may still take its surplus back.
// The windows of a tenant who has moved count in the new database. The last condition saves the search if
// windows_series_idx is empty.
//
// If weir learnt of the change late, a window has usage of both sides, and its correction is dated after the change.
// Its maximum is then the most that the old price can be owed, so only a surplus is certain, and no shortfall.
const surplusSQL = linesSQL + `
SELECT b.tenant_key, s.address, s.mapping_version, b.at, b.n, '', b.at, b.opens, sent.surplus
  FROM (SELECT * FROM bounds WHERE kind = 'price' OFFSET 0) b, weir.period(b.tenant_key, b.meter, b.at) p,
       LATERAL (SELECT a.address, max(a.mapping_version) AS mapping_version, sum(w.emitted) - max(w.total) AS excess,
                       array_agg(w) AS windows
                  FROM weir.windows w, weir.address(w) a
                 WHERE (w.tenant_key, w.meter) = (b.tenant_key, b.meter) AND w.aggregate = 'max'
                   AND coalesce(w.first_at, w.from_at) >= p.begins AND least(w.first_at, w.last_at) < b.at
                 GROUP BY w.dimensions, a.address
                HAVING bool_or(w.lowered) AND bool_and(w.next_at IS NULL)) s,
       LATERAL (SELECT greatest(s.excess - coalesce(sum(i.value) FILTER (WHERE i.at >= b.at), 0),
                                coalesce(sum(i.value) FILTER (WHERE i.at < b.at AND i.made > b.at AND i.value < 0
                                                                AND (s.windows[k]).last_at < b.at), 0)) AS surplus
                  FROM generate_subscripts(s.windows, 1) k, weir.window_items(s.windows[k]) i) sent
 WHERE sent.surplus <> 0 AND s.address ->> 'lane' = $1 AND s.address ->> 'mode' = $2
   AND NOT b.moved
   AND EXISTS (SELECT FROM weir.windows WHERE aggregate IN ('last', 'max', 'unique'))`

// moveSurpluses reads those surpluses.
func (c *comparison) moveSurpluses(ctx context.Context) error {
	found, err := c.find(ctx, surplusSQL, c.sheet.Sums())
	c.sheet.MoveSurpluses(found)
	return err
}
