package payers

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/follow"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/usage/periods"
)

//go:embed mirror.sql
var mirrorSQL string

// Mirror copies a view into weir.customers. It is safe for concurrent use.
type Mirror struct {
	DB    periods.DB
	View  string   // as SQL names it
	Lanes []string // of the rows that name none
	// Wake asks whoever calls Copy regularly to do it now. Without it, Prepare also copies a large view.
	Wake chan struct{}

	copying sync.Mutex
	latest  atomic.Pointer[copied]
}

// copied is how a copy went.
type copied struct {
	rested time.Time // when the pause after it ends
	failed bool
	heavy  bool // the view is large or slow
}

// outcome is what the latest copy has found wrong. weir.audits keeps it.
type outcome struct {
	Error    string `json:"error,omitempty"`
	Grant    string `json:"grant,omitempty"`    // the statement that the relay's role may need
	Unusable string `json:"unusable,omitempty"` // a tenant
}

const (
	outcomeKind = "customers"
	// A copy is followed by a pause that is restFactor times as long, up to longestRest.
	restFactor  = 50
	heavyFactor = 200 // the same for a view that is large, or takes longer than slowView
	slowView    = 2 * time.Second
	longestRest = time.Minute
)

// beginSQL lets one relay copy at a time, so that an older state never replaces a newer one. The view is read whole,
// with the server's usual plans.
const beginSQL = `
SET LOCAL lock_timeout = '500ms';
SET LOCAL statement_timeout = '2min';
SET LOCAL jit = off;
SET LOCAL plan_cache_mode = force_custom_plan;
SET LOCAL enable_seqscan = on;
SET LOCAL enable_hashjoin = on;
SET LOCAL seq_page_cost = 1;
SET LOCAL random_page_cost = 4;
SET LOCAL cpu_index_tuple_cost = 0.005;
SET LOCAL max_parallel_workers_per_gather = 0;
SET LOCAL work_mem = '64MB';
SELECT pg_advisory_xact_lock('weir.customers'::regclass::oid::int, 0)`

// awaitedSQL reports whether a tenant without a row is being flushed, and whether its usage is about to be held.
const awaitedSQL = `
SELECT EXISTS (SELECT FROM weir.flushes f
                WHERE done_at IS NULL AND edge IS NULL AND asked_at > now() - interval '5s'
                  AND NOT EXISTS (SELECT FROM weir.customers c WHERE c.tenant_key = f.tenant_key)),
       EXISTS (SELECT FROM weir.windows w
                WHERE next_at BETWEEN now() - interval '5s' AND now() + $1::interval AND held IS NULL
                  AND NOT EXISTS (SELECT FROM weir.customers c WHERE c.tenant_key = w.tenant_key))`

// Prepare copies the view before an aggregation pass, unless that would take too much of the time. A view that is large
// or slow is copied beside the pass, except at the start, and for the flush of a tenant that weir doesn't know yet.
// Usage is counted whatever comes of it, and Problems reports a failure.
func (m *Mirror) Prepare(ctx context.Context) {
	last := cmp.Or(m.latest.Load(), &copied{})
	beside := last.heavy && m.Wake != nil
	ahead := time.Second
	if beside {
		ahead = 5 * time.Second
	}
	due := time.Now().After(last.rested)
	var flushed, held bool
	if !last.failed && (beside || !due) {
		// The pass meets the same error.
		_ = fetch.Rows(ctx, m.DB, "look for new tenants", awaitedSQL, ahead).One(&flushed, &held)
	}
	switch {
	case !due && !flushed && !held:
	case flushed || !beside:
		_ = m.Copy(ctx)
	default:
		select {
		case m.Wake <- struct{}{}:
		default:
		}
	}
}

// Copy copies the view now. It does nothing while somebody else has locked the view or the copy.
func (m *Mirror) Copy(ctx context.Context) error {
	m.copying.Lock()
	defer m.copying.Unlock()
	began := time.Now()
	var found outcome
	var large bool
	err := pgx.BeginTxFunc(ctx, m.DB, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) (err error) {
		large, found.Unusable, err = m.copyChanges(ctx, tx)
		return err
	})
	took := time.Since(began)
	now := copied{failed: err != nil, heavy: large || took > slowView}
	if last := m.latest.Load(); err != nil && last != nil && last.heavy {
		now.heavy = true
	}
	rest := restFactor * took
	if now.heavy {
		rest = heavyFactor * took
	}
	now.rested = time.Now().Add(min(rest, longestRest))
	m.latest.Store(&now)
	if machine.IsLocked(err) {
		return nil
	}
	if err != nil {
		found.Error = pgerr.Text(err)
	}
	if pgerr.Is(err, "42501") && m.View != follow.CustomersView {
		found.Grant, _ = fetch.Value[string](ctx, m.DB, "read the role", // the error alone will do
			`SELECT format('GRANT SELECT ON %s TO %I', $1::text, current_user)`, m.View)
	}
	return errors.Join(machine.Wrap("read "+m.View, err), m.record(ctx, found))
}

// copyChanges returns whether the view is large, and a tenant whose rows can't be used.
func (m *Mirror) copyChanges(ctx context.Context, tx pgx.Tx) (large bool, unusable string, err error) {
	if _, err := tx.Exec(ctx, beginSQL); err != nil {
		return false, "", err
	}
	said, err := rowsSQL(ctx, tx, m.View)
	if err != nil {
		return false, "", err
	}
	store := machine.NewStore(tx, machine.DefaultPolicy())
	var known digests
	if err := store.Recall(ctx, digestKind, &known); err != nil {
		return false, "", err
	}
	differ, glance, err := m.changed(ctx, tx, said, known)
	if err != nil || differ != nil && len(differ) == 0 {
		if err == nil && glance != known.Glance {
			known.Glance = glance
			err = store.Remember(ctx, digestKind, known)
		}
		return true, "", err
	}
	var p portion
	err = tx.QueryRow(ctx, said+mirrorSQL, m.Lanes, differ).Scan(&p.Rows, &p.Digests, &p.More, &p.Unusable)
	if err != nil || known.Parts == nil && p.Rows < largeView {
		return false, p.Unusable, err
	}
	known = known.after(differ, p)
	return known.Parts != nil, p.Unusable, store.Remember(ctx, digestKind, known)
}

// record writes an outcome only if it is new, so that an idle database stays idle.
func (m *Mirror) record(ctx context.Context, found outcome) error {
	store := machine.NewStore(m.DB, machine.DefaultPolicy())
	var known outcome
	if err := store.Recall(ctx, outcomeKind, &known); err != nil || known == found {
		return err
	}
	return store.Remember(ctx, outcomeKind, found)
}

const columnsSQL = `
SELECT coalesce(v::text, ''), ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = v AND attnum > 0)
  FROM to_regclass($1) v`

// saidSQL takes the expressions for paying, meters and the lane, the view, and the expression for name. $1 has the
// lanes of the rows that name none. The hash of a record is linear, so sums need a second one.
const saidSQL = `
WITH said AS (
    SELECT *, hashtext(tenant_key) & 255 AS part, hashint8extended(hash_record_extended(
           (tenant_key, exporter, customer, paying, meters, name), 0), (SELECT hashtext($1::text[]::text))) AS hash
      FROM (SELECT v.tenant_key::text COLLATE "C" AS tenant_key, %[3]s::text COLLATE "C" AS exporter,
                   nullif(v.customer::text COLLATE "default", '') AS customer,
                   %[1]s::boolean AS paying, %[2]s::text[] COLLATE "default" AS meters,
                   %[5]s::text COLLATE "default" AS name
              FROM %[4]s v) v
     WHERE tenant_key IS NOT NULL
)`

var errNoView = errors.New("there is no such view with the columns tenant_key and customer " +
	"(if a migration tool has dropped it, put its query into usage.customers_query, with any edits of yours)")

// rowsSQL returns the beginning of a statement that has the view's rows.
func rowsSQL(ctx context.Context, db machine.DB, view string) (string, error) {
	var quoted string
	var columns []string
	if err := fetch.Rows(ctx, db, "find the view", columnsSQL, view).One(&quoted, &columns); err != nil {
		return "", err
	}
	if !slices.Contains(columns, "tenant_key") || !slices.Contains(columns, "customer") {
		return "", errNoView
	}
	optional := func(column string) string {
		if slices.Contains(columns, column) {
			return "v." + column
		}
		return "NULL"
	}
	return fmt.Sprintf(saidSQL, optional("paying"), optional("meters"), optional("exporter"), quoted,
		optional("name")), nil
}
