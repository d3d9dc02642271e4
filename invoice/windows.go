package invoice

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
)

// linesSQL begins a statement about the windows of the lines $3 to $6, which it numbers. It lists each line's tenants and
// meters, and its two bounds. A bound is the edge in its minute, if weir has one. $7 has the tenants that the customers'
// items name, and $8 says which lines are Sharp.
const linesSQL = `
WITH lines AS MATERIALIZED (
    SELECT l.*, t.tenant_key, m.meter
      FROM unnest($3::text[], $4::timestamptz[], $5::timestamptz[], $6::bool[], $8::bool[]) WITH ORDINALITY l (customer, begins, ends, whole, sharp, n),
           LATERAL (SELECT c.tenant_key FROM weir.customers c WHERE hashtext(c.customer) = hashtext(l.customer) AND c.customer = l.customer AND c.exporter = $1
                     UNION
                    SELECT l.customer
                     UNION
                    SELECT jsonb_object_keys($7::text::jsonb -> l.customer)) t,
           (SELECT meter FROM weir.meters WHERE exporter = $1 UNION SELECT meter FROM weir.cutovers WHERE route ->> 'lane' = $1) m
), bounds AS MATERIALIZED (
    SELECT l.n, l.tenant_key, l.meter, b = l.begins AS opens, coalesce(e.at, b) AS at, e.kind, l.sharp AND coalesce(e.at, b) = b AS sharp
      FROM lines l
     CROSS JOIN unnest(ARRAY[l.begins, l.ends]) b
      LEFT JOIN LATERAL (
           SELECT e.at, e.kind FROM weir.edges e
            WHERE e.tenant_key = l.tenant_key AND e.at >= b AND e.at < b + interval '1 minute' AND (l.meter = ANY (e.meters)) IS NOT FALSE
            ORDER BY e.at DESC
            LIMIT 1) e ON true
)`

// withRuleSQL surrounds such a statement, and adds the rule by which a feature was sent at the time of the usage.
const withRuleSQL = `
SELECT f.*, CASE WHEN f.payload ? 'feature' THEN (
       SELECT rule FROM weir.feature_rule($1, f.payload ->> 'feature', f.version, NULL, to_timestamp((f.payload ->> 'timestamp')::bigint))) END
  FROM (%s) f (line, tenant, at, flag, amount, account, version, payload)`

// customerTenants has, by customer, the tenants whose raw usage went there.
type customerTenants map[string]map[string]bool

func (c customerTenants) note(customer, tenant string) {
	if c[customer] == nil {
		c[customer] = map[string]bool{}
	}
	c[customer][tenant] = true
}

// finding is a row of a statement that begins with linesSQL.
type finding struct {
	line   int // its index
	tenant string
	at     time.Time
	flag   bool
	amount decimal.Decimal
}

// find runs a statement that begins with linesSQL in all databases. Its rows have a line's number, the other fields of a
// finding, and the account, mapping version and payload of an item. It returns those whose item the lane sends to the
// line's customer and meter.
func (c *Config) find(ctx context.Context, sql string, lines []*Result, tenants customerTenants) ([]finding, error) {
	if len(lines) == 0 {
		return nil, nil
	}
	var customers []string
	var starts, ends []time.Time
	var whole []bool // the line starts with its invoice's period
	var sharp []bool
	var index []int // in lines; the statement gets a line once for each name of its customer
	for i, l := range lines {
		for _, name := range l.names() {
			customers, starts, ends = append(customers, name), append(starts, l.Start), append(ends, l.End)
			first := l.facts.Line.InvoiceStart
			whole, index = append(whole, first.IsZero() || !first.Before(l.Start)), append(index, i)
			sharp = append(sharp, l.Sharp)
		}
	}
	sql = fmt.Sprintf(withRuleSQL, sql)
	named, _ := json.Marshal(tenants) // texts: it can't fail
	found := make([][]finding, len(c.all()))
	err := c.each(ctx, func(ctx context.Context, i int, d *Database) error {
		var may bool
		if err := d.DB.QueryRow(ctx, mayReadHeldSQL).Scan(&may); err != nil || !may {
			return machine.Wrap("read windows", err)
		}
		it := machine.Item{Exporter: c.Lane, Mode: c.Records.Mode(), SubjectKind: "window"}
		var f finding
		rows, err := d.DB.Query(ctx, sql, it.Exporter, it.Mode, customers, starts, ends, whole, string(named), sharp)
		columns := []any{&f.line, &f.tenant, &f.at, &f.flag, &f.amount, &it.Account, &it.MappingVersion, (*[]byte)(&it.Payload),
			(*[]byte)(&it.FeatureRule)}
		return machine.Each("read the windows of invoice lines", rows, err, columns, func() error {
			name := customers[f.line-1]
			f.line = index[f.line-1]
			if u, readable := c.Records.Usage(&it); readable && u.Customer == name && u.Meter == lines[f.line].Meter {
				found[i] = append(found[i], f)
			}
			return nil
		})
	})
	return slices.Concat(found...), err
}
