package checkpoint

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/semaphore"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// Counter counts the items in each state from the changes in the WAL, and remembers the WAL position at which the
// counts are valid. It is the stream's replication.PositionStore, and one of its handlers.
type Counter struct {
	// Lag, if set before Run, returns how far the stream is behind. The row's updated_at is set back by that much. So
	// it is the time at which the counts were right, and tells the next stream how old its position is.
	Lag func() time.Duration

	db  DB
	log *slog.Logger

	mu         sync.Mutex
	source     replication.Source
	at         replication.LSN // the WAL position at which counts are valid
	counts     machine.Counts
	open       transaction
	inexact    replication.LSN // the end of the last transaction that couldn't be counted; 0: none
	drift      int64           // found by the last audit
	confirmed  replication.LSN // saved in the row, so the server may remove the WAL before it
	dirty      bool            // an audit has corrected the counts, and the row doesn't have that yet
	written    time.Time       // when the row was last written; zero: not yet
	failed     error           // the error of the latest write
	undo       undoLog         // for audits
	generation int             // rises when counting starts over, which invalidates running audits

	interval time.Duration       // the least time between two writes of the row
	auditing *semaphore.Weighted // one audit at a time: two would correct the same error twice
	writing  *semaphore.Weighted // one write at a time: two could overtake each other
	due      chan struct{}       // signals Run that the row should be written
}

// DB is a pool of connections.
type DB interface {
	machine.DB
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
	BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error)
}

// transaction sums up the changes of the transaction that is being read.
type transaction struct {
	truncated bool           // the table was emptied
	delta     machine.Counts // since the start or the TRUNCATE
	deleted   int64          // rows deleted, minus the deletions announced in weir.removals
	unknown   int64          // rows updated without from_state
}

// reset begins a new transaction. It keeps the maps, so that a transaction allocates nothing.
func (t *transaction) reset() {
	for _, tally := range t.delta {
		*tally = machine.StateCounts{}
	}
	t.truncated, t.deleted, t.unknown = false, 0, 0
}

// interval is the least time between two writes of the row.
const interval = time.Second

// idleFlushBytes is how far the position may run ahead of the row while there is nothing to count: one WAL segment.
// Writing more often would make an idle relay run needless statements, each of which produces WAL itself.
const idleFlushBytes = 16 << 20

// NewCounter returns an empty Counter. The stream fills it with Resume or Reset.
func NewCounter(db DB, log *slog.Logger) *Counter {
	return &Counter{
		db: db, log: log,
		counts: machine.Counts{}, open: transaction{delta: machine.Counts{}},
		undo:     undoLog{limit: undoLimit},
		interval: interval, auditing: semaphore.NewWeighted(1), writing: semaphore.NewWeighted(1),
		due: make(chan struct{}, 1),
	}
}

// names returns zero counts for each exporter that the counter knows, so that a recount uses the same names: see
// machine.Counts.Name.
func (c *Counter) names() machine.Counts {
	c.mu.Lock()
	defer c.mu.Unlock()
	names := machine.Counts{}
	for exporter := range c.counts {
		names[exporter] = new(machine.StateCounts)
	}
	return names
}

// Checkpoint is the content of a Counter, or of its row.
type Checkpoint struct {
	Source    replication.Source
	LSN       replication.LSN // the position of Counts
	Confirmed replication.LSN // the durable position
	Counts    machine.Counts
	Inexact   bool      // some changes couldn't be counted: Counts may be wrong
	Drift     int64     // found by the last audit; 0: exact, or no audit yet
	WrittenAt time.Time // when this counter last wrote the row, or else the row's own time; zero: not yet
}

// MarshalJSON writes the counts as {exporter: {state: n}}, which is how weir.checkpoints keeps them.
func (v Checkpoint) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		Slot      string                             `json:"slot"`
		SystemID  string                             `json:"system_id"`
		Timeline  int32                              `json:"timeline"`
		At        string                             `json:"at"`
		Confirmed string                             `json:"confirmed"`
		Counts    map[string]map[machine.State]int64 `json:"counts"`
		Inexact   bool                               `json:"inexact"`
		Drift     int64                              `json:"drift"`
		Written   time.Time                          `json:"written"`
	}{v.Source.Slot, v.Source.SystemID, v.Source.Timeline, v.LSN.String(), v.Confirmed.String(), v.Counts.Nested(), v.Inexact, v.Drift, v.WrittenAt})
}

// Checkpoint returns a copy of the counter's content. ok is false before the first Resume or Reset.
func (c *Counter) Checkpoint() (v Checkpoint, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v = Checkpoint{Source: c.source, LSN: c.at, Confirmed: c.confirmed, Counts: c.counts.Clone(), Inexact: c.inexact != 0, Drift: c.drift, WrittenAt: c.written}
	return v, c.at != 0
}

// Confirmed implements replication.PositionStore.
func (c *Counter) Confirmed() replication.LSN {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.confirmed
}

// Started implements replication.Handler.
func (c *Counter) Started() { c.clearTransaction() }

// Stopped implements replication.Handler. It discards the unfinished transaction, which the stream will send again.
func (c *Counter) Stopped() { c.clearTransaction() }

// Begin implements replication.Handler.
func (c *Counter) Begin(time.Time) { c.clearTransaction() }

func (c *Counter) clearTransaction() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open.reset()
}

// Change implements replication.Handler.
func (c *Counter) Change(change *replication.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := &c.open
	exporter := ""
	if change.Exporter != "" {
		exporter = c.counts.Name(change.Exporter)
	}
	switch change.Kind {
	case replication.Insert:
		t.delta.Add(exporter, change.State, 1)
	case replication.Update:
		if change.From == machine.None {
			t.unknown++
			return
		}
		t.delta.Add(exporter, change.From, -1)
		t.delta.Add(exporter, change.State, 1)
	case replication.Delete:
		t.deleted++
	case replication.Removed:
		t.delta.Add(exporter, change.State, -change.Count)
		t.deleted -= change.Count
	case replication.Packed:
		t.delta.Add(exporter, change.State, change.Count)
	case replication.Truncate:
		t.reset() // the transaction's earlier changes are gone too
		t.truncated = true
	}
}

// Commit implements replication.Handler. It adds all of the transaction's changes to the counts at once.
func (c *Counter) Commit(end replication.LSN) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.undo.before(end, c.counts)
	t := &c.open
	if t.truncated {
		c.truncate()
	}
	for exporter, tally := range t.delta {
		for i, n := range tally {
			if n != 0 {
				c.counts.Add(exporter, machine.States[i], n)
				c.undo.add(step{end, exporter, machine.States[i], n})
			}
		}
	}
	if t.truncated {
		c.undo.discard(end) // older snapshots now see an empty table, so no audit can use them
	}
	if t.deleted != 0 || t.unknown != 0 {
		c.inexact = end
		c.log.Warn("rows of weir.deliveries were changed outside weir", "deleted", t.deleted, "updated", t.unknown,
			"hint", "the state counts are inexact until the next audit; remove items with weir gc, and change none by hand")
	}
	t.reset()
	c.at = max(c.at, end)
	c.wake()
}

// truncate adds to the open transaction the changes that set all counts to zero. That also corrects any earlier error
// in the counts. mu must be held.
func (c *Counter) truncate() {
	for exporter, tally := range c.counts {
		for i, n := range tally {
			c.open.delta.Add(exporter, machine.States[i], -n)
		}
	}
	c.inexact = 0
	c.generation++
}

// Idle implements replication.Handler.
func (c *Counter) Idle(at replication.LSN) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.undo.before(at+1, c.counts)
	c.at = max(c.at, at)
	if c.at >= c.confirmed+idleFlushBytes {
		c.wake()
	}
}

// wake makes Run write the row.
func (c *Counter) wake() {
	select {
	case c.due <- struct{}{}:
	default:
	}
}
