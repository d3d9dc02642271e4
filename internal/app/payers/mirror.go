package payers

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"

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

	mu     sync.Mutex
	rested time.Time // when the pause after the latest copy ends
	failed bool      // that copy has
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
	longestRest = time.Minute
)

// beginSQL lets one relay copy at a time, so that an older state never replaces a newer one. The view is read whole,
// with the server's usual plans.
const beginSQL = `
SET LOCAL lock_timeout = '500ms';
SET LOCAL statement_timeout = '2min';
SET LOCAL jit = off;
SET LOCAL enable_seqscan = on;
SET LOCAL enable_hashjoin = on;
SET LOCAL seq_page_cost = 1;
SET LOCAL random_page_cost = 4;
SET LOCAL cpu_index_tuple_cost = 0.005;
SET LOCAL max_parallel_workers_per_gather = 0;
SET LOCAL work_mem = '64MB';
SELECT pg_advisory_xact_lock('weir.customers'::regclass::oid::int, 0)`

// awaitedSQL reports whether the usage of a tenant without a row is about to be held.
const awaitedSQL = `
SELECT EXISTS (SELECT FROM weir.flushes f
                WHERE done_at IS NULL AND edge IS NULL AND asked_at > now() - interval '5s'
                  AND NOT EXISTS (SELECT FROM weir.customers c WHERE c.tenant_key = f.tenant_key))
    OR EXISTS (SELECT FROM weir.windows w
                WHERE next_at BETWEEN now() - interval '5s' AND now() + interval '1s' AND held IS NULL
                  AND NOT EXISTS (SELECT FROM weir.customers c WHERE c.tenant_key = w.tenant_key))`

// Prepare copies the view before an aggregation pass, unless that would take too much of the time. Usage is counted
// whatever comes of it, and Problems reports a failure.
func (m *Mirror) Prepare(ctx context.Context) {
	m.mu.Lock()
	due := time.Now().After(m.rested)
	failed := m.failed
	m.mu.Unlock()
	if !due && !failed {
		due, _ = fetch.Value[bool](ctx, m.DB, "look for new tenants", awaitedSQL) // the pass meets the same error
	}
	if due {
		_ = m.Copy(ctx)
	}
}

// Copy copies the view now. It does nothing while somebody else has locked the view or the copy.
func (m *Mirror) Copy(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	began := time.Now()
	var found outcome
	err := pgx.BeginTxFunc(ctx, m.DB, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, beginSQL); err != nil {
			return err
		}
		said, err := rowsSQL(ctx, tx, m.View)
		if err != nil {
			return err
		}
		return tx.QueryRow(ctx, said+mirrorSQL, m.Lanes).Scan((*zeronull.Text)(&found.Unusable))
	})
	m.rested = time.Now().Add(min(restFactor*time.Since(began), longestRest))
	m.failed = err != nil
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

// saidSQL takes the expressions for paying, meters and the lanes, the view, and the expression for name.
const saidSQL = `
WITH said AS (
    SELECT v.tenant_key::text COLLATE "C" AS tenant_key, l.lane COLLATE "C" AS exporter,
           nullif(v.customer::text COLLATE "default", '') AS customer,
           %[1]s::boolean AS paying, %[2]s::text[] COLLATE "default" AS meters,
           left(%[5]s::text COLLATE "default", 200) AS name
      FROM %[4]s v, unnest(CASE WHEN %[3]s IS NULL THEN $1::text[] ELSE ARRAY[%[3]s::text] END) l (lane)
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
