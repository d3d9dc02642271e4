package payers

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/catalog"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/machine"
)

//go:embed mirror.sql
var mirrorSQL string

// Mirror copies a view into weir.customers. It is safe for concurrent use.
type Mirror struct {
	DB    periods.DB
	View  string   // as SQL names it
	Lanes []string // of the rows that name none, sorted
	// Meters are those of the settings. Such rows also count in the lanes of their stored rules.
	Meters []string
	// Wake asks whoever calls Copy regularly to do it now. Without it, Prepare also copies a large view.
	Wake chan struct{}

	copying sync.Mutex
	lanes   []string // Lanes with those of the stored rules; nil until they are read
	latest  atomic.Pointer[copied]
	awaited sync.Once // the first copy
}

// copied is how a copy went.
type copied struct {
	rested  time.Time // when the pause after it ends
	failing time.Time // since when copies do; zero if this one hasn't
	heavy   bool      // the view is large or slow
	tables  []uint32  // that the view reads
	writes  string    // catalog.Writes of them, before the copy

	said        string  // the beginning of its statement
	fingerprint int64   // of a small view and weir.customers, if the copy had nothing to change; otherwise 0
	found       outcome // what it has found wrong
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
	longestLock = 5 * time.Minute
)

// takeTurn lets one relay copy at a time, so that an older state never replaces a newer one. It waits for half a second.
func takeTurn(ctx context.Context, tx pgx.Tx) error {
	until := time.Now().Add(500 * time.Millisecond)
	return wait.Until(ctx, 20*time.Millisecond, func() (bool, error) {
		const sql = `SELECT pg_try_advisory_xact_lock('weir.customers'::regclass::oid::int, 0)`
		mine, err := fetch.Value[bool](ctx, tx, "lock weir.customers for copying", sql)
		if err == nil && !mine && time.Now().After(until) {
			return false, pgerr.Locked("another session holds the advisory lock of weir.customers")
		}
		return mine, err
	})
}

// awaitedSQL reports whether a tenant without a row is being flushed, and whether its usage is about to be held.
// It also reports whether the tables $2 may have changed since they had the writes $3.
var awaitedSQL = `
SELECT EXISTS (SELECT FROM weir.flushes f
                WHERE done_at IS NULL AND edge IS NULL AND asked_at > now() - interval '5s'
                  AND NOT EXISTS (SELECT FROM weir.customers c WHERE c.tenant_key = f.tenant_key)),
       EXISTS (SELECT FROM weir.windows w
                WHERE next_at BETWEEN now() - interval '5s' AND now() + $1::interval AND held IS NULL
                  AND NOT EXISTS (SELECT FROM weir.customers c WHERE c.tenant_key = w.tenant_key)),
       ` + catalog.Writes("$2::oid[]") + ` IS DISTINCT FROM $3`

// tablesSQL returns the application's tables that the transaction has read, also through functions.
const tablesSQL = `
SELECT DISTINCT relation
  FROM pg_locks
 WHERE pid = pg_backend_pid() AND (SELECT relkind IN ('r', 'm') AND relnamespace <> ALL ('{weir,pg_catalog}'::regnamespace[])
                                     FROM pg_class WHERE oid = relation)`

// Prepare copies the view before an aggregation pass, unless that would take too much of the time. A view that is large
// or slow is copied beside the pass, and only after a write to its tables, except for the flush of a tenant that weir
// doesn't know yet. Usage is counted whatever comes of it, and Problems reports a failure.
func (m *Mirror) Prepare(ctx context.Context) {
	if m.Wake != nil && !m.Prepared() {
		m.awaited.Do(func() { // most views are small, and the first pass should send their usage
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_ = wait.Until(ctx, 10*time.Millisecond, func() (bool, error) { return m.Prepared(), nil })
		})
		return
	}
	last := cmp.Or(m.latest.Load(), &copied{})
	beside := last.heavy && m.Wake != nil
	ahead := time.Second
	if beside {
		ahead = 5 * time.Second
	}
	due := time.Now().After(last.rested)
	var flushed, held, written bool
	if last.failing.IsZero() && (beside || !due) {
		// The pass meets the same error.
		_ = fetch.Rows(ctx, m.DB, "look for new tenants", awaitedSQL, ahead, last.tables, last.writes).
			One(&flushed, &held, &written)
		due = due && written
	}
	switch {
	case !due && !flushed && !held:
	case flushed || !beside:
		_ = m.copyIfChanged(ctx)
	default:
		select {
		case m.Wake <- struct{}{}:
		default:
		}
	}
}

// Prepared reports whether the first copy has ended.
func (m *Mirror) Prepared() bool { return m.latest.Load() != nil }

// Copy copies the view now. It does nothing while somebody else has locked the view or the copy.
func (m *Mirror) Copy(ctx context.Context) error {
	if err := m.Run(ctx); !errors.Is(err, job.ErrNotDue) {
		return err
	}
	return nil
}

// Run is Copy as a job. A lock is a failure once it has outlasted any other relay's copy.
func (m *Mirror) Run(ctx context.Context) error {
	if last := m.latest.Load(); last != nil && !last.heavy {
		ctx = connect.Patient(ctx, false) // passes wait for the copy of a small view
	}
	err := m.copyIfChanged(ctx)
	if errors.Is(err, errUnchanged) {
		return m.record(ctx, m.latest.Load().found) // another relay may have recorded a failure
	}
	return err
}

var errUnchanged = errors.New("the view and its copy are as they were")

// copyIfChanged copies the view, or returns errUnchanged.
func (m *Mirror) copyIfChanged(ctx context.Context) error {
	m.copying.Lock()
	defer m.copying.Unlock()
	began := time.Now()
	last := cmp.Or(m.latest.Load(), &copied{})
	var before int64
	if last.said != "" && !last.heavy && last.failing.IsZero() && slices.Equal(m.lanes, m.Lanes) {
		before = fingerprint(ctx, m.DB, m.View, last.said, m.lanes)
	}
	if before != 0 && before == last.fingerprint {
		same := *last
		same.rested = time.Now().Add(min(restFactor*time.Since(began), longestRest))
		m.latest.Store(&same)
		return errUnchanged
	}
	return m.copyView(ctx, last, before)
}

// copyView copies the view, and records how that went. before is the fingerprint from just before, or 0.
func (m *Mirror) copyView(ctx context.Context, last *copied, before int64) error {
	began := time.Now()
	now := copied{tables: last.tables}
	var found outcome
	err := pgx.BeginTxFunc(ctx, m.DB, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) (err error) {
		found.Unusable, err = m.copyChanges(ctx, tx, &now)
		return err
	})
	took := time.Since(began)
	now.heavy = now.heavy || took > slowView || err != nil && last.heavy
	if err != nil {
		now.failing = cmp.Or(last.failing, began)
	}
	rest := restFactor * took
	if now.heavy {
		rest = heavyFactor * took
	}
	now.rested = time.Now().Add(min(rest, longestRest))
	now.found = found
	if err == nil && before != 0 && before == fingerprint(ctx, m.DB, m.View, now.said, m.lanes) {
		now.fingerprint = before
	}
	m.latest.Store(&now)
	if locks.IsLocked(err) {
		if time.Since(now.failing) < longestLock {
			return job.ErrNotDue
		}
		return fetch.Wrap("read "+m.View, err)
	}
	if err != nil {
		found.Error = pgerr.Text(err)
	}
	if pgerr.Is(err, "42501") && m.View != follow.CustomersView {
		found.Grant, _ = fetch.Value[string](ctx, m.DB, "read the current Postgres role", // the error alone will do
			`SELECT format('GRANT SELECT ON %s TO %I', $1::text, current_user)`, m.View)
	}
	return errors.Join(fetch.Wrap("read "+m.View, err), m.record(ctx, found))
}

// copyChanges returns a tenant whose rows can't be used.
func (m *Mirror) copyChanges(ctx context.Context, tx pgx.Tx, now *copied) (unusable string, err error) {
	if _, err := tx.Exec(ctx, readingSQL); err != nil {
		return "", err
	}
	if err := takeTurn(ctx, tx); err != nil {
		return "", err
	}
	if err := m.readLanes(ctx, tx); err != nil {
		return "", err
	}
	said, err := rowsSQL(ctx, tx, m.View)
	if err != nil {
		return "", err
	}
	now.said = said
	var known digests
	if err := audit.Recall(ctx, tx, digestKind, &known); err != nil {
		return "", err
	}
	next := known
	if known.Parts != nil {
		if err := next.renew(ctx, tx, now); err != nil {
			return "", err
		}
	}
	differ, err := m.changed(ctx, tx, said, &next)
	if err != nil {
		return "", err
	}
	var p portion
	if differ == nil || len(differ) > 0 {
		err = tx.QueryRow(ctx, said+mirrorSQL, m.lanes, differ).Scan(&p.Rows, &p.Digests, &p.More, &p.Unusable)
		if err != nil {
			return "", err
		}
		next = next.after(differ, p)
	}
	now.heavy = next.Parts != nil
	if now.heavy {
		now.tables, err = fetch.Values[uint32](ctx, tx, "find the view's tables", tablesSQL)
	}
	if p.More {
		now.writes = ""
	}
	if err != nil || reflect.DeepEqual(next, known) {
		return p.Unusable, err
	}
	return p.Unusable, audit.Remember(ctx, tx, digestKind, next)
}

const storedLanesSQL = `SELECT DISTINCT ON (meter) exporter FROM weir.meters WHERE meter = ANY ($1) ORDER BY meter, valid_from DESC`

// readLanes sets m.lanes, until the stored rules agree with the settings. A meter whose settings are in doubt keeps its
// stored lane. Without rows there, its tenants would pass for deleted, and their next customers would pay for that time.
func (m *Mirror) readLanes(ctx context.Context, tx pgx.Tx) error {
	if m.lanes != nil && slices.Equal(m.lanes, m.Lanes) {
		return nil
	}
	stored, err := fetch.Values[string](ctx, tx, "read the meters' lanes", storedLanesSQL, m.Meters)
	if err == nil {
		m.lanes = slices.Compact(slices.Sorted(slices.Values(append(stored, m.Lanes...))))
	}
	return err
}

// record writes an outcome only if it is new, so that an idle database stays idle.
func (m *Mirror) record(ctx context.Context, found outcome) error {
	var known outcome
	if err := audit.Recall(ctx, m.DB, outcomeKind, &known); err != nil || known == found {
		return err
	}
	return audit.Remember(ctx, m.DB, outcomeKind, found)
}

const columnsSQL = `
SELECT coalesce(v::text, ''), ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = v AND attnum > 0)
  FROM to_regclass($1) v`

// saidSQL takes the expressions for paying, meters and the lane, the view, and the expression for name. $1 has the
// lanes of the rows that name none. The hash of a record is linear, so sums need a second one.
const saidSQL = `
WITH said AS NOT MATERIALIZED (
    SELECT *, hashtext(tenant_key) & 255 AS part, hashint8extended(hash_record_extended(
           (tenant_key, exporter, customer, paying, meters, name), 0), (SELECT hashtext($1::text[]::text))) AS hash
      FROM (SELECT v.tenant_key::text COLLATE "C" AS tenant_key, %[3]s::text COLLATE "C" AS exporter,
                   nullif(v.customer::text COLLATE "default", '') AS customer,
                   %[1]s::boolean AS paying, %[2]s::text[] COLLATE "default" AS meters,
                   %[5]s::text COLLATE "default" AS name
              FROM %[4]s v
             WHERE v.tenant_key IS NOT NULL) v
)`

var errNoView = errors.New("there is no such view with the columns tenant_key and customer " +
	"(if a migration tool has dropped the view, create the view again. Or put the view's query, with your edits, into " +
	"usage.customers_query, remove usage.customers_from, and run `weir migrate up` and `weir migrate roles`)")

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
