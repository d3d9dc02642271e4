package year

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// Result says how much a seed has checked, and what that took.
type Result struct {
	Lines            int            // with usage
	Owed, WrittenOff int64          // units
	Cents, Paid      int64          // the most that the model allows; what is invoiced
	Overcharged      int64          // cents that customers pay too much for a meter, before any refund
	Evenings         int            // on which a person was needed
	Calls            map[string]int // the differences that needed one, by reason
	Items, Confirmed int
	Packed           int
	Needed           int // how often a person was
	Runs, Checks     int // of weir run --once and weir doctor
	RunCPU, CheckCPU time.Duration
	PostgresCPU      time.Duration
	Found            string // the problem that names the mistake
}

func (r Result) String() string {
	var calls []string
	for _, why := range slices.Sorted(maps.Keys(r.Calls)) {
		calls = append(calls, fmt.Sprint(r.Calls[why], " ", why))
	}
	return cmp.Or(r.Found, fmt.Sprintf("%d lines with usage, %d of %d cents paid, %d of %d units written off, "+
		"%d of %d items confirmed, %d packed; %d cents overcharged, %d calls for a person on %d evenings (%s); "+
		"CPU: %.1f s in %d runs, %.1f s in %d checks, %.1f s in Postgres",
		r.Lines, r.Paid, r.Cents, r.WrittenOff, r.Owed, r.Confirmed, r.Items, r.Packed,
		r.Overcharged, r.Needed, r.Evenings, cmp.Or(strings.Join(calls, ", "), "no reason"),
		r.RunCPU.Seconds(), r.Runs, r.CheckCPU.Seconds(), r.Checks, r.PostgresCPU.Seconds()))
}

// world is a seed while it runs.
type world struct {
	*plan
	person
	bills     []*bill
	proposals map[string][]string // the arena's
	limits    map[meter]int64     // of write-offs

	server   *stage.Server
	program  string
	db       *pgx.Conn                  // the application's
	sessions map[string]*stage.Sessions // by weir's command, since each has its own planner settings
	provider provider
	journal  bytes.Buffer // what happened, with weir's log
	recorded time.Time    // the rows until then are in the database

	result   Result
	findings []error
	found    map[string]bool // by key
	suspect  map[*bill]bool  // they have raised a false alarm or needed a refund, so the journal gets their story
}

func (w *world) note(format string, args ...any) {
	fmt.Fprintf(&w.journal, "== %s %s\n", stamp(w.server.Clock.Now()), fmt.Sprintf(format, args...))
}

// find records that something is wrong, once for each key.
func (w *world) find(key, format string, args ...any) {
	if w.found[key] {
		return
	}
	w.found[key] = true
	w.findings = append(w.findings, fmt.Errorf(format, args...))
	w.note("FINDING: "+format, args...)
}

func (w *world) exec(ctx context.Context, sql string, args ...any) error {
	if _, err := w.db.Exec(ctx, sql, args...); err != nil {
		return fmt.Errorf("%s: %w", sql, err)
	}
	return nil
}
