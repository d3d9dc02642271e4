package replication

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/setting"
)

// Config says which slot is read, and how.
type Config struct {
	// URL is the connection string of the server itself: replication doesn't go through poolers. If it lists several
	// hosts, the primary is used. The role needs REPLICATION, or what a managed server has instead.
	URL string
	// URLSetting is the name of the setting that holds URL, for error messages. Defaults to "database.replication_url".
	URLSetting string
	// Name of the replication slot. If several relays use the same slot, one reads it and the others stand by. Don't
	// change the name: the old slot would stay, and Postgres keeps WAL for ever for a slot that nobody reads.
	Slot string `yaml:"slot"`
	// Name of the publication, as the migrations create it.
	Publication string `yaml:"publication"`
	// How often the relay confirms its position in the WAL to Postgres. It must be at most half of
	// replication.wal_sender_timeout.
	StatusInterval time.Duration `yaml:"status_interval"`
	// How long Postgres waits for a message from the relay. After that it closes the replication connection, and
	// another relay can take the slot.
	WalSenderTimeout time.Duration `yaml:"wal_sender_timeout"`
	// How much WAL the slot may make Postgres keep. Above that, the relay drops the slot, searches the outbox for
	// unsent items, and creates a new slot. This delays items, but loses none. 0: no limit.
	MaxRetainedWAL int64 `yaml:"max_retained_wal"`
	// DB, if set, is queried about the slot every StatusInterval, to update Status and to enforce MaxRetainedWAL. An
	// ordinary connection pool is enough.
	DB DB
	// RetainedPause is the time between dropping a slot that exceeded MaxRetainedWAL and creating a new one. Defaults
	// to 5 minutes.
	RetainedPause time.Duration
	// BackoffMin and BackoffMax bound the pause before a reconnect, which doubles with each failure. They default to
	// 200 ms and 15 seconds.
	BackoffMin, BackoffMax time.Duration
	// FlushTimeout bounds the last checkpoint and status update at shutdown. Defaults to 5 seconds.
	FlushTimeout time.Duration
	// OnInsert, if set, is called with the table's OID for each row that is inserted into a published table that isn't
	// weir's. It must return at once. Setting it makes the stream read the publication weir_inserts too, as soon as the
	// slot is able to; the stream checks that through DB. While the stream lags, a relay also calls OnInsert from
	// another goroutine with 0, which stands for any table.
	OnInsert func(table uint32)
	// OnMessage, if set, is called with each pgoutput message that the stream has decoded, and with nil before the
	// first message of each session. It must return at once, and not keep the bytes.
	OnMessage func(message []byte)
	// OnAdvance, if set, is called after Status.Received has grown, which happens for each commit on the server. It
	// must return at once.
	OnAdvance func()
	// AllStandBy, if set, returns the time since which every relay has been in the mode Standby, or the zero time if
	// one isn't. A standby reports the time since then as its lag, because it can't tell by itself that the leader's
	// walsender hangs. It must return at once.
	AllStandBy func() time.Time
	// Logger defaults to slog.Default().
	Logger *slog.Logger
}

// Defaults returns the values of fields that are left out.
func Defaults() Config {
	return Config{
		Slot: "weir", Publication: "weir", URLSetting: "database.replication_url",
		StatusInterval: 10 * time.Second, WalSenderTimeout: 20 * time.Second, RetainedPause: 5 * time.Minute,
		BackoffMin: 200 * time.Millisecond, BackoffMax: 15 * time.Second, FlushTimeout: 5 * time.Second,
		Logger: slog.Default(),
	}
}

func (c Config) withDefaults() Config {
	d := Defaults()
	c.Slot, c.Publication, c.URLSetting = cmp.Or(c.Slot, d.Slot), cmp.Or(c.Publication, d.Publication), cmp.Or(c.URLSetting, d.URLSetting)
	c.StatusInterval, c.WalSenderTimeout = cmp.Or(c.StatusInterval, d.StatusInterval), cmp.Or(c.WalSenderTimeout, d.WalSenderTimeout)
	c.RetainedPause, c.FlushTimeout = cmp.Or(c.RetainedPause, d.RetainedPause), cmp.Or(c.FlushTimeout, d.FlushTimeout)
	c.BackoffMin, c.BackoffMax = cmp.Or(c.BackoffMin, d.BackoffMin), cmp.Or(c.BackoffMax, d.BackoffMax)
	c.Logger = cmp.Or(c.Logger, d.Logger)
	return c
}

// Valid names need no quotes. That matters because replication commands take no parameters, so the names become part of
// their text.
var (
	slotName        = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)
	publicationName = regexp.MustCompile(`^[a-z_][a-z0-9_]{0,62}$`)
)

// check reports whether a stream can begin: required fields first, then Validate.
func (c Config) check() error {
	switch {
	case c.URL == "":
		return errors.New("replication: URL is missing: set it to the server's own address, not a pooler's")
	case c.MaxRetainedWAL > 0 && c.DB == nil:
		return errors.New("replication: max_retained_wal: without DB, weir can't see how much the slot retains: set both or neither")
	}
	return c.Validate()
}

// Validate checks the fields, alone and in pairs. Fields that are left out have their defaults.
func (c Config) Validate() error {
	c = c.withDefaults()
	var wrong setting.Problems
	wrong.Check(slotName.MatchString(c.Slot), "slot", "%s is not a slot name: use a to z, 0 to 9 and _, at most 63 characters", c.Slot)
	wrong.Check(publicationName.MatchString(c.Publication), "publication",
		"%s is not a publication name: use a to z, 0 to 9 and _, no digit first, at most 63 characters", c.Publication)
	wrong.Check(c.StatusInterval >= 10*time.Millisecond, "status_interval", "%v: must be at least 10ms", c.StatusInterval)
	wrong.Check(c.WalSenderTimeout >= 100*time.Millisecond, "wal_sender_timeout", "%v: must be at least 100ms; "+
		"without this timeout, a dead process keeps the slot", c.WalSenderTimeout)
	wrong.Check(c.MaxRetainedWAL >= 0, "max_retained_wal", "%d: must be more than 0, or 0 for no limit", c.MaxRetainedWAL)
	wrong.Check(c.BackoffMin > 0 && c.BackoffMax >= c.BackoffMin, "BackoffMin", "%v: must be more than 0, and no more than BackoffMax (%v)", c.BackoffMin, c.BackoffMax)
	wrong.Positive("FlushTimeout", c.FlushTimeout)
	wrong.Positive("RetainedPause", c.RetainedPause)
	return wrong.Err()
}

// statusEvery returns the time between status updates: at most a third of the server's timeout, so that one late update
// never ends the stream.
func (c Config) statusEvery() time.Duration { return min(c.StatusInterval, c.WalSenderTimeout/3) }

// silence returns how long the server may be silent before the stream gives up the connection. A healthy server is
// never silent for that long, because every status update asks for a reply.
func (c Config) silence() time.Duration { return 2 * c.WalSenderTimeout }

// Handler receives what the stream reads, in the order of the WAL. The stream's own goroutine calls it, so every method
// must return at once.
//
// A transaction arrives as Begin, a Change for each change, and Commit. If the connection is lost in between, Stopped
// is called instead of Commit, and the whole transaction arrives again after the next Started.
type Handler interface {
	// Started reports that the stream begins. It may have missed earlier commits, so a relay should scan the table
	// once.
	Started()
	// Begin opens a transaction. commit is the time of its commit, by the server's clock.
	Begin(commit time.Time)
	// Change receives one change of the open transaction. c is valid only during the call.
	Change(c *Change)
	// Commit closes the transaction. end is the position at which its commit record ends.
	Commit(end LSN)
	// Idle reports that no transaction is open and that the handler has received everything that ended before at.
	Idle(at LSN)
	// Stopped reports that no change will arrive until the next Started, so a relay should poll the table meanwhile.
	Stopped()
}

// Source identifies the WAL that a stream reads. A position from one Source means nothing in another.
type Source struct {
	Slot     string
	SystemID string
	Timeline int32
}

// PositionStore remembers the WAL position up to which the changes have been counted.
//
// Invariant: Confirmed never returns a position that isn't durable yet, or that a synchronous standby still lacks.
type PositionStore interface {
	// Resume returns the position from which to continue streaming from source. It returns 0 if the store has no
	// position for source; the table then has to be counted again.
	Resume(ctx context.Context, source Source) (LSN, error)
	// Reset counts the table in the exported snapshot of a new slot, whose stream begins at the position at. It saves
	// the counts and the position durably.
	Reset(ctx context.Context, source Source, at LSN, snapshot string) error
	// Confirmed returns the position before which the server may remove its WAL. Only Reset may lower it.
	Confirmed() LSN
}

// Flusher is a PositionStore that can save everything counted so far on demand. The stream calls Flush when it shuts
// down cleanly, so that no change arrives again after the restart.
type Flusher interface {
	Flush(ctx context.Context) error
}

// datedStore is a PositionStore that also knows the time at which the WAL had reached its position.
type datedStore interface{ WrittenAt() time.Time }

// Stream reads one slot, and reconnects whenever its connection ends. Each attempt to connect and stream is a session.
type Stream struct {
	config    Config
	handler   Handler
	positions PositionStore
	log       *slog.Logger
	state     state
	running   atomic.Bool
	slotInUse chan bool // what SawSlot was told: whether the slot is in use

	application  atomic.Pointer[string] // the latest session's application_name; set before it streams
	readsInserts atomic.Bool            // whether that session reads insertsPublication; set before it streams

	// What one session leaves for the next. Only Run's goroutine uses it.
	source      Source        // the WAL that was streamed last
	end         LSN           // the end of the WAL when the session acquired the slot
	recreateFor string        // why the slot has to be replaced; "" if it needn't be
	streamed    time.Time     // when the session began to stream; zero if it didn't
	reading     bool          // the session has begun to read from the slot
	pollsFor    string        // the last reason logged for Polling; "" once a session has streamed
	connected   bool          // a connection has worked, so the URL is valid
	walsender   int32         // the server pid of the latest session that held the slot; 0 once it has released it
	streak      failureStreak // how the latest sessions ended
}

// New returns a stream that passes what it reads to handler, and starts at the position that positions returns. config
// isn't validated until Run.
func New(config Config, handler Handler, positions PositionStore) *Stream {
	config = config.withDefaults()
	s := &Stream{config: config, handler: handler, positions: positions, log: config.Logger.With("slot", config.Slot)}
	s.slotInUse = make(chan bool, 1)
	s.state.enter(Connecting, "")
	return s
}

// Status returns the state of the stream. It is safe for concurrent use.
func (s *Stream) Status() Status {
	status := s.state.snapshot()
	if status.Mode == Standby && s.config.AllStandBy != nil {
		if since := s.config.AllStandBy(); !since.IsZero() {
			status.LagSeconds = max(status.LagSeconds, time.Since(since).Seconds())
		}
	}
	return status
}
