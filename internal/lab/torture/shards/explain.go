package shards

import (
	"context"
	"fmt"
)

const explainSQL = `
(SELECT format('%s %s item %s %s %s, enqueued %s, %s %s %s', o.tenant_key, o.payload ->> 'meter', o.id, o.subject_ref, o.payload, o.inserted_at, o.state, o.accepted_at, o.last_error)
   FROM weir.items o ORDER BY o.id)
 UNION ALL
SELECT format('%s %s window %s', tenant_key, meter, jsonb_strip_nulls(to_jsonb(w) - '{tenant_key,meter}'::text[])) FROM weir.windows w
 UNION ALL
SELECT format('%s edge %s', tenant_key, to_jsonb(e) - 'tenant_key') FROM weir.edges e
 UNION ALL
SELECT format('%s %s drift %s', customer, meter, to_jsonb(d)) FROM weir.drifts d`

// explain writes the plan and the ledger into the journal, and what weir has made of them. A line begins with its tenant and meter.
func (w *world) explain(ctx context.Context, problem error) {
	w.note("%v\nfailover %+v\noutage %+v\nedges inserted: %t", problem, w.failover, w.outage, w.edges)
	ledger := output{w, "ledger"}
	for _, t := range w.tenants {
		fmt.Fprintf(ledger, "%s renews at %s, begins in db%d, roams %t, moves %+v\n", t.key, stamp(t.renews), t.home, t.roams, t.moves)
		for _, r := range t.writes {
			fmt.Fprintf(ledger, "%s %s at %s: %d %s %s%s, to db%d in act %d after %v, lost %t\n",
				t.key, r.meter, stamp(r.at), r.value, r.region, r.key, r.subject, r.database, r.act, r.after, r.lost)
		}
	}
	for i := range w.pools {
		texts, err := w.texts(ctx, i, explainSQL)
		if err != nil {
			texts = []string{err.Error()}
		}
		for _, text := range texts {
			fmt.Fprintln(output{w, w.databases[i].label}, text)
		}
	}
}
