package periods

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// kind is the start of a lane's kind in weir.audits.
const kind = "periods/"

// DB reaches the database: a *pgxpool.Pool.
type DB interface {
	machine.DB
	BeginTx(context.Context, pgx.TxOptions) (pgx.Tx, error)
}

// locked runs do in a transaction, while no other relay changes what is learnt.
func locked(ctx context.Context, db DB, level pgx.TxIsoLevel, do func(pgx.Tx) error) error {
	return pgx.BeginTxFunc(ctx, db, pgx.TxOptions{IsoLevel: level}, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `SET LOCAL lock_timeout = '5s'; LOCK TABLE weir.periods IN SHARE ROW EXCLUSIVE MODE`); err != nil {
			return err
		}
		return do(tx)
	})
}

// namedSQL selects the rows of weir.payers whose tenants have ever had a customer. The index leads past the free ones.
const namedSQL = `exporter = $1
       AND tenant_key = ANY (ARRAY(SELECT tenant_key FROM weir.payers WHERE hashtext(customer) IS NOT NULL))`

// spansSQL finds the rows of the subscriptions $2 by their key, also while the statistics call the table empty.
const spansSQL = `
  FROM unnest($2::text[]) id,
       LATERAL (SELECT ctid AS place, * FROM weir.periods WHERE (exporter, subscription) = ($1, id) OFFSET 0) p`

const historiesSQL = `
SELECT subscription, item, begins, ends, customer, meter, price, added, repriced, flexible, seen_at,
       coalesce(renews, ends), coalesce(fate, ''), after_trial IS TRUE` + spansSQL + `
 ORDER BY begins, item`

// saveSQL takes subscriptions, when each was seen, and its spans.
const saveSQL = `
INSERT INTO weir.periods
SELECT $1, id, item, begins, ends, customer, meter, price, added, repriced, flexible, seen, renews, fate, after_trial
  FROM unnest($2::text[], $3::timestamptz[], $4::text[]) h (id, seen, spans),
       jsonb_populate_recordset(NULL::weir.periods, spans::jsonb)`

func (l *Learner) histories(ctx context.Context, db machine.DB, ids []string) (map[string]history, error) {
	known := map[string]history{}
	var id string
	var s span
	var seenAt time.Time
	columns := []any{&id, &s.Item, &s.Begins, &s.Ends, &s.Customer, &s.Meter, &s.Price, &s.Added, &s.Repriced, &s.Flexible, &seenAt,
		&s.Renews, &s.Fate, &s.AfterTrial}
	return known, fetch.Rows(ctx, db, "read", historiesSQL, l.Lane, ids).Each(columns, func() error {
		s.Begins, s.Ends, s.Added = s.Begins.UTC(), s.Ends.UTC(), s.Added.UTC()
		s.Renews = s.Renews.UTC()
		known[id] = history{append(known[id].spans, s), seenAt}
		return nil
	})
}

// subscriptionsAtOnce is how many are stored in one transaction.
const subscriptionsAtOnce = 250

// update lets change work on the history of each of the subscriptions, and saves those that it has changed.
func (l *Learner) update(ctx context.Context, ids []string, change func(id string, h *history) bool) error {
	for some := range slices.Chunk(ids, subscriptionsAtOnce) {
		err := locked(ctx, l.DB, pgx.ReadCommitted, func(tx pgx.Tx) error { return l.updateIn(ctx, tx, some, change) })
		if err != nil {
			return fetch.Wrap("store billing periods", err)
		}
	}
	return nil
}

func (l *Learner) updateIn(ctx context.Context, tx pgx.Tx, ids []string, change func(string, *history) bool) error {
	known, err := l.histories(ctx, tx, ids)
	if err != nil {
		return err
	}
	var changed, spans []string
	var seen []time.Time
	for _, id := range ids {
		h := known[id]
		if !change(id, &h) {
			continue
		}
		text, err := json.Marshal(append([]span{}, h.spans...))
		if err != nil {
			return err
		}
		changed = append(changed, id)
		seen = append(seen, h.seenAt)
		spans = append(spans, string(text))
	}
	_, err = tx.Exec(ctx, `DELETE FROM weir.periods WHERE ctid = ANY (ARRAY(SELECT place`+spansSQL+`))`, l.Lane, changed)
	if err == nil {
		_, err = tx.Exec(ctx, saveSQL, l.Lane, changed, seen, spans)
	}
	return err
}

// Database is one of several that bill to the same account.
type Database struct {
	Label string
	DB    DB
	// Check returns why the database must be left alone now, as a copy that isn't adopted must.
	Check func(context.Context) error
}

// checkWithin is how long a database may take to show that it is there.
const checkWithin = 5 * time.Second

func (d *Database) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	return d.Check(ctx)
}
