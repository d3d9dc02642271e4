package invoice

import (
	"context"
	"encoding/json"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
)

// linesSQL begins a statement about the windows of the lines $3 to $6, which it numbers. It lists each line's tenants and
// meters, and its two bounds. A bound is the edge in its minute, if weir has one. $7 has the tenants that the customers'
// items name.
const linesSQL = `
WITH lines AS MATERIALIZED (
    SELECT l.*, t.tenant_key, m.meter
      FROM unnest($3::text[], $4::timestamptz[], $5::timestamptz[], $6::bool[]) WITH ORDINALITY l (customer, begins, ends, whole, n),
           LATERAL (SELECT c.tenant_key FROM weir.customers c WHERE hashtext(c.customer) = hashtext(l.customer) AND c.customer = l.customer AND c.exporter = $1
                     UNION
                    SELECT l.customer
                     UNION
                    SELECT jsonb_object_keys($7::text::jsonb -> l.customer)) t,
           (SELECT DISTINCT meter FROM weir.meters WHERE exporter = $1) m
), bounds AS MATERIALIZED (
    SELECT l.n, l.tenant_key, l.meter, b = l.begins AS opens, coalesce(e.at, b) AS at, e.kind
      FROM lines l
     CROSS JOIN unnest(ARRAY[l.begins, l.ends]) b
      LEFT JOIN LATERAL (
           SELECT e.at, e.kind FROM weir.edges e
            WHERE e.tenant_key = l.tenant_key AND e.at >= b AND e.at < b + interval '1 minute' AND (l.meter = ANY (e.meters)) IS NOT FALSE
            ORDER BY e.at DESC
            LIMIT 1) e ON true
)`

// customerTenants has, by customer, the tenants whose raw usage went there.
type customerTenants map[string]map[string]bool

func (c customerTenants) note(customer, tenant string) {
	if c[customer] == nil {
		c[customer] = map[string]bool{}
	}
	c[customer][tenant] = true
}

// eachLine runs a statement that begins with linesSQL. Its rows are ordered by line, and have the line's number, a time,
// a flag, an amount, and the account, mapping version and payload of an item. do gets the rows whose item the lane would
// send to the line's customer and meter.
func (c *Config) eachLine(ctx context.Context, sql string, lines []*Result, tenants customerTenants, do func(i int, at time.Time, flag bool, amount decimal.Decimal)) error {
	var may bool
	if err := c.DB.QueryRow(ctx, mayReadHeldSQL).Scan(&may); err != nil || !may || len(lines) == 0 {
		return machine.Wrap("read windows", err)
	}
	var customers []string
	var starts, ends []time.Time
	var whole []bool // the line starts with its invoice's period
	for _, l := range lines {
		customers, starts, ends = append(customers, l.Customer), append(starts, l.Start), append(ends, l.End)
		first := l.facts.Line.InvoiceStart
		whole = append(whole, first.IsZero() || !first.Before(l.Start))
	}
	named, _ := json.Marshal(tenants) // texts: it can't fail
	it := machine.Item{Exporter: c.Lane, Mode: c.Records.Mode(), SubjectKind: "window"}
	var n int
	var at time.Time
	var flag bool
	var amount decimal.Decimal
	rows, err := c.DB.Query(ctx, sql, it.Exporter, it.Mode, customers, starts, ends, whole, string(named))
	return machine.Each("read the windows of invoice lines", rows, err, []any{&n, &at, &flag, &amount, &it.Account, &it.MappingVersion, (*[]byte)(&it.Payload)}, func() error {
		if u, readable := c.Records.Usage(&it); readable && u.Customer == lines[n-1].Customer && u.Meter == lines[n-1].Meter {
			do(n-1, at, flag, amount)
		}
		return nil
	})
}
