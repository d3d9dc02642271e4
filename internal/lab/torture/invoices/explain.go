package invoices

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
)

const explainSQL = `
SELECT format('item %s %s, enqueued %s, %s %s %s, after %s', o.subject_ref, o.payload, o.inserted_at, o.state, o.accepted_at, o.last_error,
              ARRAY(SELECT concat_ws(' ', a.at, a.code, a.detail) FROM weir.attempts a WHERE a.item_id = o.id AND a.outcome <> 'accepted' ORDER BY a.at))
  FROM weir.items o
 WHERE o.tenant_key = $1 AND o.payload ->> 'meter' = $2
 UNION ALL
SELECT format('window %s to %s %s: total %s, emitted %s, held %s, due %s', from_at, to_at, dimensions, total, emitted, held, next_at)
  FROM weir.windows
 WHERE tenant_key = $1 AND meter = $2
 UNION ALL
SELECT format('stored %s %s to %s: %s %s', customer, period_start, period_end, policy_note, result) FROM weir.invoice_lines WHERE customer || coalesce(result ->> 'aliases', '') LIKE '%cus_' || $1 || '%' AND meter = $2
 UNION ALL
SELECT format('edge %s %s', at, kind) FROM weir.edges WHERE tenant_key = $1 AND $2 = ANY (coalesce(meters, ARRAY[$2]))`

// explain writes the ledger of a wrong line into the journal, and what weir has made of it.
func (w *world) explain(ctx context.Context, problem error, l *line) {
	w.note("%v\nIt ends by %s, and is fixed at %s. The tenant moves at %s. Its start is known at %s, its end at %s. The meter changes at %s: %+v", problem, l.period.ending, stamp(l.fixed), stamp(l.tenant.moved),
		stamp(w.known(l.opens)), stamp(w.known(l.closes)), stamp(l.meter.changed), l.meter)
	for _, r := range slices.Concat(l.tenant.ledger[l.meter], l.tenant.carried[l.meter.name]) {
		fmt.Fprintf(&w.journal, "row at %s: %v %s %s, recorded %s, timely %t, lowers %t, job %t\n", stamp(r.at), r.value, r.region+r.carriedFor, r.key, stamp(r.recorded), w.timely(r, l), r.lowers != nil, r.job)
	}
	w.explainItems(ctx, l.tenant.key, l.meter.name)
}

// explainItems writes what weir has of a tenant's meter into the journal.
func (w *world) explainItems(ctx context.Context, tenant, meter string) {
	rows, _ := w.db.Query(ctx, explainSQL, tenant, meter) // the rows have the error
	texts, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		texts = []string{err.Error()}
	}
	for _, text := range texts {
		fmt.Fprintln(&w.journal, text)
	}
}
