package shards

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// A write's receipt commits with it, so a producer that doesn't know whether it has committed may repeat it.
const (
	receiptSQL = `WITH receipt AS (INSERT INTO public.receipts VALUES ($1) ON CONFLICT DO NOTHING RETURNING id)`
	rowSQL     = receiptSQL + `
INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
SELECT $2, $3, $4::bigint, $5, $6, nullif($7, '') FROM receipt`
	itemSQL = receiptSQL + `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT $2, $3, 'live', '1', $4 FROM receipt`
)

// enrol tells the databases in which a tenant begins its customer and its edges, as far as the application does that. In some
// seeds it also tells a database that may get usage of two periods before the move has brought the edge between them.
func (w *world) enrol(ctx context.Context, t *tenant) (err error) {
	for i := range w.databases {
		ahead := w.announces && slices.ContainsFunc(t.moves, func(m move) bool {
			return m.to == i && m.switched.before(m.moment) && w.begins(m.act).After(w.renewal)
		})
		if i != t.home && !t.roams && !ahead {
			continue
		}
		if (w.mapped || i == t.home && w.movesUnknown(t)) && err == nil {
			err = w.exec(ctx, i, `INSERT INTO weir.customers (tenant_key, customer) VALUES ($1, $2)`, t.key, t.customer)
		}
		if (w.edges || ahead) && err == nil {
			err = w.exec(ctx, i, `INSERT INTO weir.edges (tenant_key, at) SELECT $1, unnest($2::timestamptz[])`,
				t.key, []time.Time{t.renews.Add(-period), t.renews, t.renews.Add(period)})
		}
	}
	return err
}

// movesUnknown reports whether a tenant may be moved before its first database has any of its usage. weir refuses that,
// unless the database has its customer.
func (w *world) movesUnknown(t *tenant) bool {
	return len(t.moves) > 0 && !slices.ContainsFunc(t.writes, func(r *write) bool {
		return r.database == t.home && r.meter != own && r.act < t.moves[0].act && !w.lossy(r.act)
	})
}

// produce commits a write.
func (w *world) produce(ctx context.Context, t *tenant, r *write) error {
	w.writing.RLock()
	defer w.writing.RUnlock()
	return w.commit(ctx, t, r)
}

func (w *world) commit(ctx context.Context, t *tenant, r *write) (err error) {
	if r.meter == own {
		payload := map[string]string{"customer": t.customer, "meter": own, "value": fmt.Sprint(r.value), "timestamp": r.at.Format(time.RFC3339)}
		err = w.exec(ctx, r.database, itemSQL, r.id, t.key, r.subject, payload)
	} else {
		err = w.exec(ctx, r.database, rowSQL, r.id, t.key, r.meter, r.value, r.at, map[string]string{"region": r.region}, r.key)
	}
	r.committed = err == nil
	return err
}

// recoverWrites looks for the commits that a failover has lost. It writes them again, or strikes them from the ledger.
func (w *world) recoverWrites(ctx context.Context) error {
	w.writing.Lock()
	defer w.writing.Unlock()
	receipts := make([][]string, len(w.databases))
	for i := range w.databases {
		err := insist(ctx, 50*time.Millisecond, func() (err error) {
			receipts[i], err = w.texts(ctx, i, `SELECT id FROM public.receipts`)
			return err
		})
		if err != nil {
			return err
		}
	}
	for _, t := range w.tenants {
		for _, r := range t.writes {
			if !r.committed || slices.Contains(receipts[r.database], r.id) {
				continue
			}
			if !w.lossy(r.act) {
				return fmt.Errorf("the standby lacks %s, which it should have had", r.id)
			}
			w.tally(&w.result.Lost)
			// The lost item may have been its window's only one.
			maybeSent := r.late || w.failover.loses == earlyItems && addsUp(r.meter) && !t.busy
			r.lost = !w.failover.rewrite && !maybeSent && r.meter != own
			if w.note("%s is lost; written again: %t", r.id, !r.lost); r.lost {
				continue
			}
			if err := w.commit(ctx, t, r); err != nil {
				return err
			}
		}
	}
	return nil
}
