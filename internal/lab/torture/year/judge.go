package year

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

const (
	// settlementsSQL leaves out what weir says that another line bills. If none does, those units count as lost.
	settlementsSQL = `
SELECT customer, meter, period_start, period_end,
       written_off - coalesce(substring(reason FROM '([0-9.]+) isn''t owed on this line')::numeric, 0),
       round(coalesce(free, 0)), reason IS NOT DISTINCT FROM $1
  FROM weir.settlements`

	itemsSQL = `
SELECT count(*),
       count(*) FILTER (WHERE state = 'confirmed'),
       count(*) FILTER (WHERE state IN ('quarantined', 'rejected', 'uncertain') AND abandoned_at IS NULL)
  FROM weir.items`
)

// record is what weir says about the units of a period that no invoice bills.
type record struct {
	free, waived int64 // by the policy
	byPerson     int64 // written off
	open         int64 // in a problem, or left to the policy
	reported     int64 // to be refunded, and in a problem
	waiting      int64 // to be credited, and left to the policy
}

func (r record) total() int64 { return r.free + r.waived + r.byPerson + r.open }

// records returns one for each period, by its last line. What weir says about free times is left out.
func (w *world) records(ctx context.Context) (map[*line]*record, error) {
	all := map[*line]*record{}
	for _, b := range w.bills {
		for _, c := range b.cycles {
			all[c.final()] = &record{}
		}
	}
	of := func(d difference) *record {
		if _, cycles := w.locate(d); len(cycles) > 0 {
			return all[cycles[len(cycles)-1].final()]
		}
		return &record{}
	}
	unsettled, err := w.unsettled(ctx)
	if err != nil {
		return nil, err
	}
	for _, l := range unsettled {
		r := of(l.difference)
		r.open += l.units()
		switch b, _ := w.locate(l.difference); {
		case w.called[l.difference]:
			r.reported -= min(l.units(), 0)
		case l.Settling && b != nil && b.goesOn(w.end().Add(-2*day)):
			r.waiting -= min(l.units(), 0)
		default:
			w.suspect[b] = true
			w.find("left"+l.Customer+l.Meter, "%+v is in no problem, and has no line to wait for", l)
		}
	}
	var d difference
	var free int64
	var manual bool
	rows, _ := w.db.Query(ctx, settlementsSQL, byPerson) // rows has the error
	columns := []any{&d.Customer, &d.Meter, &d.Start, &d.End, &d.Amount, &free, &manual}
	_, err = pgx.ForEachRow(rows, columns, func() error {
		r := of(d)
		r.free += free
		if manual {
			r.byPerson += d.units() - free
		} else {
			r.waived += d.units() - free
		}
		return nil
	})
	return all, err
}

// goesOn reports whether the customer has a subscription after a time, if only a paused one.
func (b *bill) goesOn(after time.Time) bool {
	return slices.ContainsFunc(b.subscriptions, func(s *subscription) bool {
		return s.customer == b.customer && (s.final().ending == pause || s.final().end.After(after))
	})
}

// judge lets the provider finalize the open periods, and compares all its lines with the model.
func (w *world) judge(ctx context.Context) error {
	records, err := w.records(ctx)
	if err != nil {
		return err
	}
	closed := w.moment(w.moments() + anchors)
	for l := range records {
		closed = latest(closed, l.finalized.Add(time.Minute))
	}
	w.server.Clock.Stop(closed)
	finalized, err := w.provider.finalized()
	if err != nil {
		return err
	}
	var waiting int
	if err := w.db.QueryRow(ctx, itemsSQL).Scan(&w.result.Items, &w.result.Confirmed, &waiting); err != nil {
		return err
	}
	if w.result.Packed, err = stage.CountPacked(ctx, w.db); err != nil {
		w.find("items", "%v", err)
	}
	if waiting > 0 {
		w.find("items", "%d items wait for a person", waiting)
	}
	for _, b := range w.bills {
		a := &audit{w: w, bill: b, records: records}
		a.finalized = slices.DeleteFunc(slices.Clone(finalized), func(f billed) bool {
			return f.customer != b.customer || f.meter != b.meter.name || f.addOn != b.addOn
		})
		a.checkLines()
		a.checkCents()
		a.checkUnits()
		a.checkWriteOffs()
		if a.wrong != nil {
			name := b.meter.name + " of " + b.customer
			w.find(name, "wrong bill: %s: %s", name, strings.Join(a.wrong, "; "))
		}
		if a.wrong != nil || w.suspect[b] {
			if err := w.explain(ctx, a); err != nil {
				return err
			}
		}
	}
	return nil
}

// evidenceSQL lists what weir has sent and decided for a customer and meter.
const evidenceSQL = `
(SELECT concat_ws(' ', 'item', o.tenant_key, o.subject_kind, o.payload ->> 'value',
                  'dated', o.payload ->> 'timestamp',
                  'accepted', o.accepted_at::timestamp(0), o.state)
   FROM weir.items o
  WHERE o.payload ->> 'customer' IN ($1, $2) AND o.payload ->> 'meter' = $3
  ORDER BY o.id)
UNION ALL
(SELECT concat_ws(' ', 'stored', period_start, period_end, status, 'expected', result ->> 'expected',
                  'carried', carried, 'written off', written_off, 'free', free,
                  result ->> 'why', jsonb_path_query_array(result, '$.causes[*].code'))
   FROM weir.invoice_lines l
  WHERE l.customer IN ($1, $2) AND l.meter = $3
  ORDER BY l.period_end)`

// explain writes the story of a wrong bill to the journal.
func (w *world) explain(ctx context.Context, a *audit) error {
	b := a.bill
	var story, table []string
	for _, c := range b.cycles {
		for _, l := range c {
			table = append(table, fmt.Sprintf("line %s to %s, %s at %+v: uses %d, has %d, may lose %+v",
				stamp(l.from), stamp(l.to), l.fate, l.price, cycle{l}.value(b.usage), a.has(l), w.loss(b, c, l)))
		}
		table = append(table, fmt.Sprintf("  period: %+v", *a.records[c.final()]))
	}
	for _, s := range b.subscriptions {
		for _, change := range slices.Concat(w.provider.steps(s), w.webhooks(ctx, b.account, s)) {
			story = append(story, fmt.Sprintf("%s %s: %s", stamp(change.at), s.customer, change.what))
		}
	}
	for _, r := range b.usage {
		story = append(story, fmt.Sprintf("%s %s uses %d %s +%v",
			stamp(r.at), r.tenant, r.value, r.key, r.recorded.Sub(r.at)))
	}
	slices.Sort(story)
	rows, _ := w.db.Query(ctx, evidenceSQL, b.customer, w.provider.id(b.customer), b.meter.name) // rows has the error
	evidence, err := pgx.CollectRows(rows, pgx.RowTo[string])
	fmt.Fprintf(&w.journal, "  %s %+v\n  %s\n",
		b.customer, b.meter, strings.Join(slices.Concat(story, table, evidence), "\n  "))
	return err
}
