package year

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	writtenOffSQL = `
SELECT coalesce(sum(written_off), 0)
  FROM weir.invoice_lines
 WHERE customer IN ($1, $2) AND meter = $3`

	itemsSQL = `
SELECT count(*),
       count(*) FILTER (WHERE state = 'confirmed'),
       count(*) FILTER (WHERE state IN ('quarantined', 'rejected', 'uncertain') AND abandoned_at IS NULL)
  FROM weir.deliveries`
)

// judge lets the provider finalize the open periods, and compares all its lines with the model.
func (w *world) judge(ctx context.Context) error {
	w.server.Clock.Stop(w.moment(w.moments() + anchors))
	finalized, err := w.provider.finalized()
	if err != nil {
		return err
	}
	var waiting int
	if err := w.db.QueryRow(ctx, itemsSQL).Scan(&w.result.Items, &w.result.Confirmed, &waiting); err != nil {
		return err
	}
	if waiting > 0 {
		w.find("items", "%d items wait for a person", waiting)
	}
	for _, a := range w.accounts {
		var customers []string
		for _, s := range a.subscriptions {
			customers = append(customers, s.customer)
		}
		for _, customer := range slices.Compact(customers) {
			for _, m := range slices.Concat(a.meters, a.included) {
				if err := w.judgeBill(ctx, bill{account: a, customer: customer, meter: m}, finalized); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// bill is all that a customer pays for a meter.
type bill struct {
	*account
	customer string
	meter    meter
}

// invoiced adds up the bill's finalized lines that end after a time, and up to another.
func (b bill) invoiced(finalized []billed, after, until time.Time) (total int64) {
	for _, f := range finalized {
		if f.customer == b.customer && f.meter == b.meter.name && f.end.After(after) && !f.end.After(until) {
			total += f.quantity
		}
	}
	return total
}

func (w *world) judgeBill(ctx context.Context, b bill, finalized []billed) error {
	var writtenOff int64
	err := w.db.QueryRow(ctx, writtenOffSQL, b.customer, w.provider.id(b.customer), b.meter.name).Scan(&writtenOff)
	if err != nil {
		return err
	}
	var wrong, table []string
	var owed, invoiced, waived, stranded int64
	var ahead int64 // what earlier lines have billed ahead, and a later one may give back
	rows := b.rows[b.meter]
	lines := w.lines(b.account, b.customer, b.meter)
	for _, l := range lines {
		full := l.value(rows)
		timely := l.value(w.timely(l, rows))
		has := b.invoiced(finalized, l.from, l.to)
		text := fmt.Sprintf("%s to %s is owed %d (%d in time) and has %d",
			stamp(l.from), stamp(l.to), full, timely, has)
		table = append(table, fmt.Sprintf("line %s; flexible %t, uninvoiced %t", text, l.flexible, l.uninvoiced))
		if l.waived {
			waived += full
			continue
		}
		credit := max(invoiced-owed, ahead)
		ahead = max(ahead+min(has-timely, l.advance(rows)), 0)
		owed += full
		invoiced += has
		w.result.Lines += int(min(full, 1))
		if b.meter.adds() {
			stranded += w.stranded(l, lines, rows)
		} else {
			stranded += full - has
		}
		switch {
		case b.meter.aggregate == last:
			if !slices.Contains(w.levels(l, rows), has) {
				wrong = append(wrong, "wrong level: "+text)
			}
		case has+credit < min(timely, full):
			wrong = append(wrong, "too little: "+text)
		case min(invoiced-owed, has-full) > l.advance(rows):
			wrong = append(wrong, "too much: "+text)
		}
	}
	invoiced = b.invoiced(finalized, time.Time{}, w.server.Clock.Now())
	if surplus := invoiced + writtenOff - owed; surplus < 0 || surplus > waived {
		wrong = append(wrong, fmt.Sprintf("%d invoiced and %d written off, of %d", invoiced, writtenOff, owed))
	} else if writtenOff > stranded+waived {
		wrong = append(wrong, fmt.Sprintf("%d written off, though only %d had no line", writtenOff, stranded))
	}
	w.result.Owed += owed
	w.result.WrittenOff += writtenOff
	if wrong == nil {
		return nil
	}
	w.find(b.customer+b.meter.name, "wrong bill: %s of %s: %s", b.meter.name, b.customer, strings.Join(wrong, "; "))
	return w.explain(ctx, b, table)
}

// evidenceSQL lists what weir has sent and decided for a customer and meter.
const evidenceSQL = `
(SELECT concat_ws(' ', 'item', o.tenant_key, o.subject_kind, o.payload ->> 'value',
                  'dated', o.payload ->> 'timestamp',
                  'accepted', d.accepted_at::timestamp(0), d.state)
   FROM weir.outbox o JOIN weir.deliveries d USING (id)
  WHERE o.payload ->> 'customer' IN ($1, $2) AND o.payload ->> 'meter' = $3
  ORDER BY o.id)
UNION ALL
(SELECT concat_ws(' ', 'stored', period_start, period_end, status, 'expected', result ->> 'expected',
                  'carried', carried, 'written off', written_off,
                  result ->> 'why', jsonb_path_query_array(result, '$.causes[*].code'))
   FROM weir.invoice_lines l
  WHERE l.customer IN ($1, $2) AND l.meter = $3
  ORDER BY l.period_end)`

// explain writes the story of a wrong bill to the journal.
func (w *world) explain(ctx context.Context, b bill, table []string) error {
	var story []string
	for _, s := range b.subscriptions {
		for _, change := range slices.Concat(w.provider.steps(s), w.webhooks(ctx, b.account, s)) {
			story = append(story, fmt.Sprintf("%s %s: %s", stamp(change.at), s.customer, change.what))
		}
	}
	for _, r := range b.rows[b.meter] {
		story = append(story, fmt.Sprintf("%s %s uses %d %s +%v",
			stamp(r.at), r.tenant, r.value, r.key, r.recorded.Sub(r.at)))
	}
	slices.Sort(story)
	rows, _ := w.db.Query(ctx, evidenceSQL, b.customer, w.provider.id(b.customer), b.meter.name) // rows has the error
	evidence, err := pgx.CollectRows(rows, pgx.RowTo[string])
	fmt.Fprintf(&w.journal, "  %+v\n  %s\n", b.meter, strings.Join(slices.Concat(story, table, evidence), "\n  "))
	return err
}
