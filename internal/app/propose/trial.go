package propose

import (
	"cmp"
	"context"
	_ "embed" // for trial.sql
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/follow"
)

// trialTime is how much of a table a proposal is tried on.
const trialTime = 30 * 24 * time.Hour

// Trial is what a proposal would have billed for the table's last month.
type Trial struct {
	// From and To are zero for counters without a period, which are tried on what they hold.
	From time.Time `json:"from,omitzero"`
	To   time.Time `json:"to,omitzero"`
	// Sampled reports that the month took too long to read. All numbers are then those of a sample.
	Sampled bool `json:"sampled"`

	Rows          int64  `json:"rows"`
	LeftOut       int64  `json:"left_out"`       // rows that don't match where
	Free          int64  `json:"free"`           // rows of tenants who have no customer, or don't pay
	UnknownTenant int64  `json:"unknown_tenant"` // rows whose tenant is NULL, or not among those who may pay
	ExampleTenant string `json:"example_tenant,omitempty"`

	Customers int64    `json:"customers"` // that would have been billed
	Totals    []string `json:"totals"`    // in the order of the meters
	Largest   []Bill   `json:"largest"`

	// Refusal and Warning say why nobody would have been billed, and what to check. It is a refusal if there are paying
	// customers, and no row leads to a known tenant. Anything else may be right, as before the first paying customer.
	Refusal string `json:"refusal,omitempty"`
	Warning string `json:"warning,omitempty"`
}

// Bill is what a customer would have been billed, in the order of the meters.
type Bill struct {
	Customer string   `json:"customer"`
	Amounts  []string `json:"amounts"`
}

//go:embed trial.sql
var trialSQL string

// Try sets Trial, and notes the columns that may decide which rows are billed. If the table has no rows or can't be
// read, there is no trial. Unless the table is attached by mark, call Follow first.
func (p *Proposal) Try(ctx context.Context) {
	deciding := p.decidingColumns()
	trial, splits, err := p.tryLastMonth(ctx, deciding)
	switch {
	case err != nil:
		p.Note("weir couldn't try this on the rows of %s: %s", p.Table, pgerr.Text(err))
	case trial.Rows > 0:
		if p.joinFindsNobody(ctx, trial) {
			trial.Refusal = p.whyNoBills(trial)
		} else {
			trial.Warning = p.whyNoBills(trial)
		}
		p.Trial = &trial
	}
	p.noteDecidingColumns(deciding, splits)
	p.notePayerFlags()
}

// tryLastMonth tries the 30 days up to now. If those have no rows, as in an old dump, it tries the table's last 30.
func (p *Proposal) tryLastMonth(ctx context.Context, deciding []*column) (Trial, []split, error) {
	if p.table.unread != nil {
		return Trial{}, nil, p.table.unread
	}
	var now time.Time
	if err := p.catalog.read(ctx, `SELECT now()`, &now); err != nil {
		return Trial{}, nil, err
	}
	trial, splits, err := p.tryMonth(ctx, now, deciding)
	if err != nil || trial.Rows > 0 || trial.To.IsZero() {
		return trial, splits, err
	}
	var newest *time.Time
	rows := p.rowsToTry()
	sql := fmt.Sprintf("SELECT max(%s) FROM %s", rows.at, p.TableSQL)
	if err := p.catalog.query(ctx, query{sql: sql, zone: rows.zone}, &newest); err != nil || newest == nil {
		return trial, splits, err
	}
	return p.tryMonth(ctx, newest.Add(time.Second), deciding)
}

// tryMonth tries the 30 days up to a time, or a sample of them if that takes too long.
func (p *Proposal) tryMonth(ctx context.Context, end time.Time, deciding []*column) (trial Trial, splits []split, err error) {
	const queryCanceled = "57014"
	rows := p.rowsToTry()
	var aggregates []string
	var unitSeconds []float64
	for _, m := range p.Meters {
		aggregates = append(aggregates, p.AggregateOf(m))
		unitSeconds = append(unitSeconds, p.unitOf(m).Seconds())
	}
	begin := end.Add(-trialTime)
	q := query{zone: rows.zone, args: []any{begin, end, aggregates, unitSeconds, p.expireAfter().Seconds()}}
	q.sql = p.sourceSQL(rows, p.TableSQL, deciding) + trialSQL
	err = p.catalog.query(ctx, q, &trial, &splits)
	if pgerr.Is(err, queryCanceled) && ctx.Err() == nil {
		q.sql = p.sourceSQL(rows, p.table.sampleSQL(), deciding) + trialSQL
		err = p.catalog.query(ctx, q, &trial, &splits)
		trial.Sampled = true
	}
	if rows.dated {
		trial.From = begin.UTC()
		trial.To = end.UTC()
	}
	return trial, splits, err
}

// rowSQL is the SQL of what a trial reads from a row.
type rowSQL struct {
	tenant, where, key string
	at, until          string // of a running row, or of a counter's period; until is NULL for other rows
	inMonth            string // the row has usage between $1 and $2
	values             []string
	dated              bool
	zone               string
}

func (p *Proposal) rowsToTry() rowSQL {
	t := p.Followed
	asTime := func(sql string) string { return "(" + sql + "\n)::timestamptz" }
	rows := rowSQL{
		tenant: t.Tenant,
		where:  cmp.Or(t.Where, "true"),
		key:    cmp.Or(t.Meters[p.Meters[0].Name].Key, "NULL"),
		at:     asTime(cmp.Or(t.At, t.Day, t.PeriodStart, "now()")),
		until:  asTime("NULL"),
		dated:  t.At+t.Day+t.PeriodStart != "",
		zone:   cmp.Or(t.TimeZone, "UTC"),
	}
	switch {
	case t.Until+t.PeriodEnd != "":
		rows.until = "coalesce(" + asTime(cmp.Or(t.Until, t.PeriodEnd)) + ", 'infinity')"
		rows.inMonth = rows.at + " <= $2 AND " + rows.until + " > $1"
	case rows.dated:
		rows.inMonth = rows.at + " BETWEEN $1 AND $2"
	default:
		rows.inMonth = "true"
	}
	settings := follow.Settings{Tables: map[string]follow.Table{p.Entry: t}, Meters: map[string]count.Meter{}}
	for _, m := range p.Meters {
		settings.Meters[m.Name] = count.Meter{Aggregate: p.AggregateOf(m)}
		rows.values = append(rows.values, "("+settings.ValueSQL(p.Entry, m.Name)+"\n)::numeric")
	}
	return rows
}

// sourceSQL returns the steps with which trial.sql begins. The line breaks end any comment in a person's SQL.
func (p *Proposal) sourceSQL(rows rowSQL, from string, deciding []*column) string {
	const steps = `
WITH weir_source AS MATERIALIZED (
    SELECT (%[1]s
           )::text AS tenant, %[2]s AS at, %[3]s AS until, (%[4]s
           )::text AS key, (%[5]s
           ) IS TRUE AS matches, CASE WHEN (%[5]s
           ) THEN ARRAY[%[6]s] END AS meter_values, ARRAY[%[7]s]::text[] AS flags
      FROM %[8]s
     WHERE %[9]s
), weir_customers AS MATERIALIZED (
    SELECT tenant_key::text,
           max(nullif(customer::text, '')) FILTER (WHERE to_jsonb(c) ->> 'paying' IS DISTINCT FROM 'false') AS customer
      FROM (%[10]s
           ) c
     WHERE tenant_key::text IN (SELECT tenant FROM weir_source)
     GROUP BY 1
)
`
	customers := cmp.Or(p.customersSQL(), "SELECT DISTINCT tenant AS tenant_key, tenant AS customer FROM weir_source")
	var flags []string
	for _, col := range deciding {
		flags = append(flags, "("+col.flagSQL()+")::text")
	}
	return fmt.Sprintf(steps, rows.tenant, rows.at, rows.until, rows.key, rows.where,
		strings.Join(rows.values, ", "), strings.Join(flags, ", "), from, rows.inMonth, customers)
}

// customersSQL returns the query that says who pays, or "" if the rows name their customers.
func (p *Proposal) customersSQL() string {
	if p.viewSQL == "" && p.View != "" {
		return "SELECT * FROM " + p.View
	}
	return p.viewSQL
}

const anybodyPaysSQL = `
SELECT EXISTS (
    SELECT FROM (%s
           ) c
     WHERE customer::text <> '' AND to_jsonb(c) ->> 'paying' IS DISTINCT FROM 'false')`

// joinFindsNobody reports whether a trial proves that no row leads to a tenant, although some tenants pay.
func (p *Proposal) joinFindsNobody(ctx context.Context, t Trial) bool {
	allUnknown := t.UnknownTenant > 0 && t.UnknownTenant == t.Rows-t.LeftOut
	if !allUnknown || t.Sampled || p.customersSQL() == "" {
		return false
	}
	var anybodyPays bool
	err := p.catalog.read(ctx, fmt.Sprintf(anybodyPaysSQL, p.customersSQL()), &anybodyPays)
	return err == nil && anybodyPays
}

// whyNoBills says why a trial has billed nobody, or returns "".
func (p *Proposal) whyNoBills(t Trial) string {
	withCustomer := t.Rows - t.LeftOut - t.Free - t.UnknownTenant
	payers := cmp.Or(p.Customer, p.View)
	switch {
	case t.Customers > 0:
		return ""
	case t.LeftOut == t.Rows:
		return "no row matches the condition. Check --where and --final"
	case withCustomer == 0 && t.Free == 0 && t.ExampleTenant == "":
		return "every row's tenant is NULL. Check --tenant"
	case withCustomer == 0 && t.Free == 0:
		return fmt.Sprintf("no row's tenant, such as %q, could be matched to a customer in %s. Check --tenant, "+
			"and --customer or --customers-from",
			t.ExampleTenant, payers)
	case withCustomer == 0:
		return fmt.Sprintf("no row's tenant has a paying customer in %s. Check --customer or --customers-from", payers)
	case p.counters(): // they may just have been reset
		return ""
	case p.Until != "":
		return "no row of a customer has both a duration and a value above 0. Check --at, --until and --meter"
	}
	return "the meters add up to 0 or less for each customer, in " + units.Plural(withCustomer, "row") + ". Check --meter"
}
