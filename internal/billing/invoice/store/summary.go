package store

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/machine"
)

// Summary counts a lane's stored lines. Each line that bills usage is in one of the five counts.
type Summary struct {
	Lane        string `json:"lane"`
	Equal       int    `json:"equal"`
	Unsettled   int    `json:"unsettled"` // they differ, and wait for a person
	Settled     int    `json:"settled"`   // the difference was carried forward or written off
	NotCompared int    `json:"not_compared"`
	// ComparedAt is when a relay last compared all that was due; nil if none ever has.
	ComparedAt *time.Time `json:"compared_at"`
	// Problem is why the latest round couldn't, such as a missing permission, or "".
	Problem string `json:"problem,omitempty"`
	// Settling counts the lines that the standing policy is about to settle.
	Settling int `json:"settling,omitempty"`
	// Unpriced counts those of Unsettled that are on no invoice, but stand for usage without a subscription or a price.
	Unpriced int `json:"-"`
}

// Differing counts the unsettled lines that aren't Unpriced.
func (s Summary) Differing() int { return s.Unsettled - s.Unpriced }

const unpricedSQL = `(invoice = '' AND (` + questionSQL + ` OR lacks > carried + written_off
       AND result @? '$.causes[*] ? (@.code == "no_subscription" || @.code == "no_price")'))`

const versionSQL = `
SELECT concat_ws(' ', (SELECT max(id) FROM weir.invoice_lines),
       (SELECT count(*) || ' ' || sum(id) || ' ' || count(*) FILTER (WHERE ` + settlingSQL + `)
          FROM weir.invoice_lines WHERE ` + openSQL + `),
       (SELECT string_agg(concat(exporter, invoices_next_at IS NULL, invoices_problem, invoices_progress ->> 'swept_at'), ' ' ORDER BY exporter) FROM weir.reconcilers))`

// Version returns a text that changes when a line is added, settled or unsettled, and with each problem and daily sweep.
func Version(ctx context.Context, db machine.DB) (version string, err error) {
	return fetch.Value[string](ctx, db, "summarize invoice lines", versionSQL)
}

// Lines are kept for good. So rounds note in weir.audits how many there are, and a summary reads only the later lines
// and those that wait. The note has the highest id that it counts, the time of the latest result, and the counts by
// lane. No decision changes those. It holds until one of its lines gets another result, or lines are deleted.

const (
	countedKind = "invoice_lines"
	// countedFrom is how many lines are worth a note.
	countedFrom = 1000
	// changedSQL is the key of invoice_lines_changed_idx. It keeps other statements from walking that index.
	changedSQL = `timezone('UTC', compared_at)`
	flawedSQL  = `(status = 'differs' OR lacks <> 0)`
)

// lineCountsSQL counts all lines of each lane: by the note if it holds, unless $1 says to count anew. The upper bounds make
// the planner take the indexes.
const lineCountsSQL = `
WITH note AS MATERIALIZED (
    SELECT *
      FROM (SELECT result -> 'lanes' AS lanes, (result ->> 'top')::bigint AS top, (result ->> 'at')::timestamptz AS at
              FROM weir.audits WHERE kind = '` + countedKind + `' AND NOT $1 OFFSET 0) n, timezone('UTC', at) since
     WHERE EXISTS (SELECT FROM weir.invoice_lines WHERE id = top)
       AND (SELECT min(id + 0) FROM weir.invoice_lines
             WHERE ` + changedSQL + ` > since AND ` + changedSQL + ` < since + interval '100 years') <= top IS NOT TRUE
), counts AS (
    SELECT exporter COLLATE "C" AS exporter, sum(lines) AS unnoted, max(top) AS top, max(at) AS at,
           sum(equal) AS equal, sum(flawed) AS flawed, sum(uncompared) AS uncompared
      FROM (SELECT exporter || '' AS exporter, count(*) AS lines, max(id) AS top, max(compared_at) AS at,
                   count(*) FILTER (WHERE status = 'equal') AS equal, count(*) FILTER (WHERE ` + flawedSQL + `) AS flawed,
                   count(*) FILTER (WHERE ` + uncomparedSQL + `) AS uncompared
              FROM weir.invoice_lines
             WHERE id > coalesce((SELECT top FROM note), 0) AND id <= (SELECT max(id) FROM weir.invoice_lines)
             GROUP BY 1
             UNION ALL
            SELECT key COLLATE "C", 0, top, at, (value ->> 0)::bigint, (value ->> 1)::bigint, (value ->> 2)::bigint
              FROM note, json_each(lanes)) parts
     GROUP BY 1
)`

// noteSQL returns a new note, if $2 or more lines aren't in the present one.
const noteSQL = lineCountsSQL + `
SELECT json_build_object('top', max(top), 'at', max(at),
                         'lanes', json_object_agg(exporter, ARRAY[equal, flawed, uncompared]))
  FROM counts
HAVING sum(unnoted) >= $2::bigint`

// NoteCounts renews the note, if many lines aren't in it, or if it may have some that are gone.
func NoteCounts(ctx context.Context, db machine.DB, anew bool) error {
	notes, err := fetch.Values[json.RawMessage](ctx, db, "count invoice lines", noteSQL, anew, countedFrom)
	switch {
	case err != nil:
		return err
	case len(notes) > 0:
		return audit.Remember(ctx, db, countedKind, notes[0])
	case anew:
		_, err = db.Exec(ctx, `DELETE FROM weir.audits WHERE kind = $1`, countedKind)
	}
	return fetch.Wrap("count invoice lines", err)
}

// summarySQL takes the lines that wait out of the counts.
const summarySQL = lineCountsSQL + `, waiting AS MATERIALIZED (
    SELECT exporter, status, lacks, ` + settlingSQL + ` AS settling, ` + unpricedSQL + ` AS unpriced
      FROM weir.invoice_lines WHERE ` + openSQL + `
)
SELECT exporter, greatest(c.equal - l.equal, 0), l.unsettled, greatest(c.flawed - l.flawed, 0), coalesce(c.uncompared, 0),
       r.invoices_at, coalesce(r.invoices_problem, ''), l.settling, l.unpriced
  FROM (SELECT exporter FROM counts UNION SELECT exporter FROM weir.reconcilers WHERE invoices_next_at IS NOT NULL) e
  LEFT JOIN counts c USING (exporter)
  LEFT JOIN (SELECT * FROM weir.reconcilers WHERE invoices_next_at IS NOT NULL) r USING (exporter),
       LATERAL (SELECT count(*) FILTER (WHERE status = 'equal') AS equal, count(*) FILTER (WHERE ` + flawedSQL + `) AS flawed,
                       count(*) FILTER (WHERE NOT settling) AS unsettled, count(*) FILTER (WHERE settling) AS settling,
                       count(*) FILTER (WHERE unpriced AND NOT settling) AS unpriced
                  FROM waiting w
                 WHERE w.exporter = e.exporter) l
 ORDER BY exporter`

// Summarize returns a summary for each lane that has stored lines, or whose invoices a relay has tried to compare.
func Summarize(ctx context.Context, db machine.DB) ([]Summary, error) {
	return fetch.Structs[Summary](ctx, db, "summarize invoice lines", summarySQL, false)
}

// Month adds up the decisions about a meter that were made in one month of UTC.
type Month struct {
	Month      string          `json:"month"` // as in 2026-04
	Lane       string          `json:"lane"`
	Mode       string          `json:"mode"`
	Meter      string          `json:"meter"`
	Carried    decimal.Decimal `json:"carried"`
	WrittenOff decimal.Decimal `json:"written_off"`
	Decisions  int             `json:"decisions"`
	ByPolicy   int             `json:"by_policy"` // of those, how many needed no person
	Free       decimal.Decimal `json:"free"`      // the part of WrittenOff that would have cost nothing
}

const monthsSQL = `
SELECT to_char(at AT TIME ZONE 'UTC', 'YYYY-MM'), exporter, mode, meter, sum(carried), sum(written_off),
       count(*), count(*) FILTER (WHERE actor = 'weir'), coalesce(sum(free), 0)
  FROM weir.settlements
 WHERE $1 IN ('', exporter) AND $3 IN ('', invoice) AND $4 IN ('', meter)
   AND ($2 IN ('', customer) OR customer IN (SELECT customer FROM weir.invoice_lines WHERE result -> 'aliases' ? $2))
 GROUP BY 1, 2, 3, 4
 ORDER BY 1, 2, 3, 4`

// Months adds up the decisions about the lines of a filter's lane, customer, invoice and meter, oldest first.
func Months(ctx context.Context, db machine.DB, f Filter) ([]Month, error) {
	return fetch.Structs[Month](ctx, db, "add up settlements", monthsSQL, f.Lane, f.Customer, f.Invoice, f.Meter)
}

// Proceeds adds up what the usage has brought in that was carried in one month of UTC. It has only the carries whose
// new lines have ended, and for which both prices are on record.
type Proceeds struct {
	Month    string `json:"month"` // as in 2026-04
	Lane     string `json:"lane"`
	Mode     string `json:"mode"`
	Meter    string `json:"meter"`
	Currency string `json:"currency"` // as in Cost

	OwnCost decimal.Decimal `json:"own_cost"` // what the usage would have cost in its own periods
	Billed  decimal.Decimal `json:"billed"`   // what it has added to the lines that got it
	Forgone decimal.Decimal `json:"forgone"`  // OwnCost - Billed
}

// pricedCarriesSQL returns the accounts with a carry whose own cost is on record.
const pricedCarriesSQL = `
SELECT DISTINCT exporter, mode, customer, meter
  FROM weir.invoice_lines
 WHERE carries > 0 AND decisions @? '$[*].own_cost'
   AND $1 IN ('', exporter) AND ($2 IN ('', customer) OR result -> 'aliases' ? $2) AND $3 IN ('', meter)`

// carryLinesSQL selects an account's lines that usage was carried from or to.
const carryLinesSQL = `
 WHERE (exporter, mode, customer, meter) = ($1, $2, $3, $4)
   AND (carries > 0 OR facts -> 'Gap' ? 'carried_in' AND (invoice <> '' OR lacks <> 0))
 ORDER BY period_start, id`

// CarryProceeds adds up the carries from the lines of a filter's lane, customer, invoice and meter, oldest first.
func CarryProceeds(ctx context.Context, db machine.DB, f Filter) ([]Proceeds, error) {
	type laneAccount struct{ Lane, Mode, Customer, Meter string }
	accounts, err := fetch.Structs[laneAccount](ctx, db, "add up carries", pricedCarriesSQL, f.Lane, f.Customer, f.Meter)
	if err != nil {
		return nil, err
	}
	all := []Proceeds{}
	for _, a := range accounts {
		lines, err := list(ctx, db, carryLinesSQL, a.Lane, a.Mode, a.Customer, a.Meter)
		if err != nil {
			return nil, err
		}
		var debts []settle.Debt
		for i := range lines {
			debts = append(debts, lines[i].Debt())
		}
		for _, carry := range settle.CarryProceeds(debts) {
			if f.Invoice != "" && f.Invoice != lines[carry.Debt].Invoice {
				continue
			}
			row := Proceeds{Month: carry.At.UTC().Format("2006-01"), Lane: a.Lane, Mode: a.Mode, Meter: a.Meter, Currency: carry.Currency}
			i, found := slices.BinarySearchFunc(all, row, func(a, b Proceeds) int { return slices.Compare(a.key(), b.key()) })
			if !found {
				all = slices.Insert(all, i, row)
			}
			all[i].OwnCost = all[i].OwnCost.Add(carry.OwnCost.Round(4))
			all[i].Billed = all[i].Billed.Add(carry.Billed.Round(4))
			all[i].Forgone = all[i].OwnCost.Sub(all[i].Billed)
		}
	}
	return all, nil
}

func (p Proceeds) key() []string { return []string{p.Month, p.Lane, p.Mode, p.Meter, p.Currency} }
