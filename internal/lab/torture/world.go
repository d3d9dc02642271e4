package torture

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/internal/trial/script"
)

// world is the state of one run of make torture.
type world struct {
	cleanup   script.Cleanup
	arena     *Arena
	plan      *Plan
	dir       string
	database  string
	pool      atomic.Pointer[pgxpool.Pool] // the harness's own connections, without a link
	app       atomic.Pointer[pgxpool.Pool] // the producers'
	pooler    *postgres.Pooler             // nil if relays connect to the server itself
	front     *proxy.Proxy                 // leads to the primary; nil unless the plan has a blow
	quiet     sync.RWMutex                 // locked while the producers of such a plan must not write
	operator  string                       // configuration file of the operator's commands
	lane      laneConfig                   // of the operator, and of all relays outside a trial
	provider  *provider
	large     largeSales
	relays    []*relay
	truth     *truth
	metered   metered
	journal   *journal
	history   *history                    // nil if there is none, since the server was replaced
	scene     func(context.Context) error // what a scenario does in addition to the plan
	stepped   bool                        // the server's clock differs from the harness's
	decisions map[int64][]decision        // people's decisions by item; read at the end
	copied    bool                        // the database is a copy

	gauges      *gauges // nil except on a bad day
	stopwatch   stopwatch
	faultsBegan time.Time // when the strikes and moods began
	faultsEnded time.Time // when the last of them was over

	adopted atomic.Pointer[time.Time] // when the last strike that copied the database ended; nil if none has

	mu     sync.Mutex
	faults []error // findings so far
	aimed  int     // items that strikes have enqueued
	mend   sync.Mutex
}

// connect connects the harness and the producers to the database.
func (w *world) connect(ctx context.Context) error {
	if err := w.open(ctx, &w.pool, w.arena.cluster.URL(w.database)); err != nil {
		return err
	}
	return w.open(ctx, &w.app, strings.Replace(w.arena.url(producerRole, w.database), address(w.arena.cluster), w.server(), 1))
}

// open replaces a pool.
func (w *world) open(ctx context.Context, pool *atomic.Pointer[pgxpool.Pool], url string) error {
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		return err
	}
	config.ConnConfig.RuntimeParams["application_name"] = "torture"
	config.MaxConns = 16
	opened, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return err
	}
	w.cleanup.DeferFunc(opened.Close)
	if old := pool.Swap(opened); old != nil {
		old.Close()
	}
	return nil
}

// server returns the address by which producers, relays and the pooler reach the primary.
func (w *world) server() string {
	if w.front != nil {
		return w.front.Address()
	}
	return address(w.arena.cluster)
}

// way returns the address for the relays' pools: the server, or the pooler in front of it.
func (w *world) way() string {
	if w.pooler != nil {
		return w.pooler.Address()
	}
	return w.server()
}

// db returns the harness's own connections to the database.
func (w *world) db() *pgxpool.Pool { return w.pool.Load() }

// slot returns the name of weir's slot. Slots belong to the server, so each run has its own.
func (w *world) slot() string { return "weir_" + w.database }

func (w *world) url(l *proxy.Proxy, role, database string) string {
	u, err := url.Parse(w.arena.url(role, database))
	if err != nil {
		panic(err) // the arena made it
	}
	u.Host = l.Address()
	q := u.Query()
	q.Set("application_name", "weir")
	if w.plan.Local {
		q.Set("synchronous_commit", "local")
	}
	u.RawQuery = q.Encode()
	return u.String()
}

// fail records a finding.
func (w *world) fail(format string, args ...any) {
	err := fmt.Errorf(format, args...)
	w.journal.note("WRONG: %v", err)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.faults = append(w.faults, err)
}

// failIf records an error as a finding, unless it is nil.
func (w *world) failIf(err error) {
	if err != nil {
		w.fail("%w", err)
	}
}

// none returns an error unless a query counts nothing. what follows the number there.
func (w *world) none(ctx context.Context, what, sql string, args ...any) error {
	var n int
	if err := w.db().QueryRow(ctx, sql, args...).Scan(&n); err != nil || n > 0 {
		return fmt.Errorf("%d %s (%v)", n, what, err)
	}
	return nil
}

// streamer returns the relay that reads the log, or nil.
func (w *world) streamer(ctx context.Context) *relay {
	if i := slices.IndexFunc(w.relays, func(r *relay) bool { return r.streams(ctx) }); i >= 0 {
		return w.relays[i]
	}
	return nil
}

func (w *world) failed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.faults) > 0
}

// journal is the timeline of a run: the faults, with their times.
type journal struct {
	start time.Time

	mu   sync.Mutex
	text strings.Builder
}

func newJournal() *journal { return &journal{start: time.Now()} }

func (j *journal) note(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	fmt.Fprintf(&j.text, "%s %7.3fs  %s\n", time.Now().UTC().Format("15:04:05.000"), time.Since(j.start).Seconds(), fmt.Sprintf(format, args...))
}

// shown limits the items whose history is written.
const shown = 50

// report writes the evidence of a failure beside the relays' logs.
func (w *world) report() (err error) {
	var faults, items strings.Builder
	for _, fault := range w.faults {
		fmt.Fprintln(&faults, fault)
	}
	if w.history != nil {
		for _, id := range w.offenders(faults.String()) {
			for _, v := range w.history.rows[id] {
				fmt.Fprintln(&items, v)
			}
		}
	}
	w.journal.mu.Lock()
	defer w.journal.mu.Unlock()
	for name, text := range map[string]string{
		"faults.txt": faults.String(), "timeline.txt": w.journal.text.String(),
		"items.txt": items.String(), "postgres.log": w.arena.cluster.LogTail(),
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o644))
	}
	return err
}

var named = regexp.MustCompile(`item (\d+)[ :,]`)

// offenders returns the items that the faults name, and those that never finished.
func (w *world) offenders(faults string) []int64 {
	var ids []int64
	for _, match := range named.FindAllStringSubmatch(faults, shown) {
		id, err := strconv.ParseInt(match[1], 10, 64)
		if err == nil {
			ids = append(ids, id)
		}
	}
	for id, versions := range w.history.rows {
		if len(ids) < shown && versions[len(versions)-1].state.Open() {
			ids = append(ids, id)
		}
	}
	return ids
}
