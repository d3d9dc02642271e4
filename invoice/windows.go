package invoice

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
)

// linesSQL begins a statement about the windows of the lines $3 to $6, which it numbers. It lists each line's tenants and
// meters, and its two bounds. A bound is the edge in its minute, if weir has one. $7 has the tenants that the customers'
// items name, and $8 says which lines are Sharp.
const linesSQL = `
WITH lines AS MATERIALIZED (
    SELECT l.*, t.tenant_key, m.meter,
           EXISTS (SELECT FROM weir.tenants WHERE tenant_key = t.tenant_key AND state = 'moved') AS moved
      FROM unnest($3::text[], $4::timestamptz[], $5::timestamptz[], $6::bool[], $8::bool[]) WITH ORDINALITY l (customer, begins, ends, whole, cuts, n),
           LATERAL (SELECT c.tenant_key FROM weir.customers c WHERE hashtext(c.customer) = hashtext(l.customer) AND c.customer = l.customer AND c.exporter = $1
                     UNION
                    SELECT y.tenant_key FROM weir.payers y
                     WHERE hashtext(y.customer) = hashtext(l.customer) AND y.customer = l.customer AND y.exporter = $1
                     UNION
                    SELECT l.customer
                     UNION
                    SELECT jsonb_object_keys($7::text::jsonb -> l.customer)) t,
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

// finding is a row of a statement that begins with linesSQL.
type finding struct {
	line     *tally
	database string
	tenant   string
	meter    string // weir's
	at       time.Time
	flag     bool
	amount   decimal.Decimal
}

// find runs a statement that begins with linesSQL in all databases. Its rows have the columns of ledger.Windows, a
// line's number, and the fields of a finding from meter on. It returns those that the lane sends to the line's customer
// and meter.
func (c *comparison) find(ctx context.Context, sql string, lines []*tally) ([]finding, error) {
	var all []finding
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
	whole      bool // it starts with its invoice's period
	sharp      bool
}

func (c *comparison) findAmong(ctx context.Context, some []*tally, sql string) ([]finding, error) {
	tenants := map[string]map[string]bool{}
	var lines [][]*tally // by the number of their extent
	numbers := map[extent]int{}
	var customers []string
	var starts, ends []time.Time
	var whole, sharp []bool
	for _, t := range some {
		for _, name := range t.names() {
			tenants[name] = c.tenants[name]
			e := extent{customer: name, start: t.Start, end: t.End, sharp: t.Sharp}
			e.whole = !cmp.Or(t.InvoiceStart, t.Start).Before(t.Start)
			if n, known := numbers[e]; known {
				lines[n] = append(lines[n], t)
				continue
			}
			numbers[e] = len(lines)
			lines = append(lines, []*tally{t})
			customers = append(customers, name)
			starts = append(starts, t.Start)
			ends = append(ends, t.End)
			whole = append(whole, e.whole)
			sharp = append(sharp, t.Sharp)
		}
	}
	named, _ := json.Marshal(tenants) // texts: it can't fail
	found := make([][]finding, len(c.ledger()))
	err := c.ledger().AtOnce(ctx, func(ctx context.Context, i int, d ledger.Part) error {
		var n int
		var f finding
		return d.EachWindow(ctx, ledger.Windows{
			SQL:     sql,
			Args:    []any{customers, starts, ends, whole, string(named), sharp},
			Columns: []any{&n, &f.meter, &f.at, &f.flag, &f.amount},
			Sent:    true,
		}, func(tenant string, u ledger.Usage) {
			f.tenant = tenant
			f.database = d.Label
			for _, f.line = range lines[n-1] {
				if u.Customer == customers[n-1] && u.Meter == f.line.Meter {
					found[i] = append(found[i], f)
				}
			}
		})
	})
	return slices.Concat(found...), err
}
