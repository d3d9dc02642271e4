package machine

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// Store runs the machine's transitions. Each transition is one method and one statement, for many items at once. A
// method returns the items that it changed; it skips items that somebody else changed first. The statements compare all
// times with clock_timestamp(), so only the database's clock decides.
//
// A Store holds only caches, on which its results don't depend. It is safe for concurrent use.
type Store struct {
	db        DB
	policy    Policy
	home      Home
	step      func() int64     // returns by how much a claim raises lease_token
	mappings  *sync.Map        // the set of storedMapping; shared by the copies of a store
	bookmarks *sync.Map        // the *bookmarkKeeper of each exporter; shared too
	starts    map[string]int64 // see From
}

// DB is a *pgxpool.Pool, a *pgx.Conn or a pgx.Tx.
type DB = fetch.Writer

// NewStore returns a store that works on db.
func NewStore(db DB, policy Policy) *Store {
	return &Store{db: db, policy: policy, step: randomStep, mappings: &sync.Map{}, bookmarks: &sync.Map{}}
}

// Policy returns the policy that NewStore got.
func (s *Store) Policy() Policy { return s.policy }

// Within returns a store that uses horizon instead of Policy.Horizon.
func (s *Store) Within(horizon time.Duration) *Store {
	other := *s
	other.policy.Horizon = horizon
	return &other
}

// on returns the same store for another connection or transaction.
func (s *Store) on(db DB) *Store {
	other := *s
	other.db = db
	return &other
}

// refs returns a copy of settles that is sorted by id, and their ids and tokens as the two arrays that the statements
// unnest. Since all statements lock rows in id order, they can't deadlock.
func refs[T interface{ claim() Ref }](settles []T) (sorted []T, ids, tokens []int64) {
	sorted = slices.Clone(settles)
	slices.SortFunc(sorted, func(a, b T) int { return cmp.Compare(a.claim().ID, b.claim().ID) })
	ids = column(sorted, func(t *T) int64 { return (*t).claim().ID })
	tokens = column(sorted, func(t *T) int64 { return (*t).claim().Token })
	return sorted, ids, tokens
}

// column returns one value from each element of settles, to be passed as an array parameter.
func column[T, V any](settles []T, value func(*T) V) []V {
	out := make([]V, len(settles))
	for i := range settles {
		out[i] = value(&settles[i])
	}
	return out
}

func setOf[T comparable](list []T) map[T]bool {
	set := map[T]bool{}
	for _, member := range list {
		set[member] = true
	}
	return set
}

// changed runs a statement, and returns the ids of the rows that it changed.
func (s *Store) changed(ctx context.Context, step, sql string, args ...any) ([]int64, error) {
	return fetch.Values[int64](ctx, s.db, step, sql, args...)
}

// toSeconds returns d as a parameter: the statements multiply it by interval '1 second'.
func toSeconds(d time.Duration) float64 { return d.Seconds() }

func fromSeconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// secondsColumn reads a number of seconds into a Duration.
type secondsColumn time.Duration

func (d *secondsColumn) ScanFloat64(seconds pgtype.Float8) error {
	*d = secondsColumn(fromSeconds(seconds.Float64))
	return nil
}

// maxStep is the most by which a claim raises lease_token. A bigint then has room for about 16 million claims of one
// item.
const maxStep = 1 << 40

// randomStep returns by how much a claim raises the lease_token of its items: from 1 to 2^40.
//
// A plain counter would not fence off claims from before a restore, or from before a failover that lost commits.
// Afterwards the same ids and counts are issued again, for other items, and a late outcome would settle the wrong item.
// The chance that two claims pick the same random step is one in a trillion.
func randomStep() int64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails: it crashes the process instead
	return int64(binary.BigEndian.Uint64(b[:])%maxStep) + 1
}

// SessionParameters returns the session settings that the store's statements need, mostly for the planner. All
// statements find their rows by index. Planning each execution would cost as much as running it, so the plans are
// generic. A generic plan that was made while the tables were small must still be good after they have grown, so the
// planner may only choose index scans.
//
// Pages cost nothing and index entries are expensive, so the planner picks the plan that reads the fewest rows. With
// the default costs, the primary key looks cheaper than the index of open items while most items are open. A sweep
// would keep that plan, and later read all settled items.
//
// No setting helps if the statistics show an empty table or index, since all plans then cost the same. So each
// statement follows these rules, which leave it only one possible plan. TestReadsDontDependOnStatistics checks the
// result.
//
//   - Join by d.id = ANY (ARRAY[s.id]), or by a LATERAL subquery with LIMIT 1. A plain = allows a scan of the whole
//     table.
//   - Read a lane's open items by exporter BETWEEN $1 AND $1 ORDER BY exporter, id. With =, the planner could get that
//     order from the primary key too.
//   - Take the first row by ORDER BY and LIMIT 1. min and max may read all rows.
//   - When finding rows by id, don't mention the columns open or attention, or the planner could use their partial
//     indexes. When finding rows by another column, sort them by id + 0, an order that the primary key can't supply.
//   - If two partial indexes fit, see through_line_index in sql/order.sql.
//
// The settings also include timeouts, so that the server ends the transaction of a relay that is frozen.
func SessionParameters() map[string]string {
	settings := map[string]string{
		// One locked row must not delay the others for long.
		"lock_timeout":         "2s",
		"plan_cache_mode":      "force_generic_plan",
		"enable_indexscan":     "on",
		"enable_nestloop":      "on",
		"enable_seqscan":       "off",
		"enable_hashjoin":      "off",
		"enable_mergejoin":     "off",
		"enable_bitmapscan":    "off",
		"seq_page_cost":        "0",
		"random_page_cost":     "0",
		"cpu_index_tuple_cost": "1",
		// With these costs the server would JIT-compile every plan, which takes half a second.
		"jit": "off",
	}
	return connect.LimitWait(settings, connect.BriefWait)
}
