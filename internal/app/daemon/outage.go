package daemon

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/url"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/logtap"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/job"
)

const (
	// pingEvery is the pause between two pings while something fails, and pingWithin limits each.
	pingEvery  = 3 * time.Second
	pingWithin = 5 * time.Second
	// recoveryTime is how long after an outage the relays may need to reconnect, and to renew their reports.
	recoveryTime = 30 * time.Second
	// mostHeld limits the lines that wait for a ping. Further lines are written at once.
	mostHeld = 1000
)

// outageWatch knows whether a site can reach Postgres.
//
// While Postgres is down, a dozen parts of the relay fail, each in its own words. So a line of the log whose error may
// be a lost connection first waits for a ping. If Postgres answers, the line is written. Otherwise it becomes a debug
// line, and the log says once that the outage began, each time that its cause has changed, and once that it ended.
// While nothing fails, nothing is pinged.
type outageWatch struct {
	ping    func(context.Context) error
	blocked func() bool  // whether the relay's work with the database fails
	log     *slog.Logger // not filtered
	wake    chan struct{}

	mu       sync.Mutex
	watching bool // run is running, so held lines will be released
	held     []heldLine
	down     bool
	cause    string    // see refusalCause
	fix      string    // the advice that the log has for this outage
	logged   string    // the kind of error that the log has for this outage: see errorKind
	latest   string    // the kind of the latest ping's error
	began    time.Time // the latest outage
	ended    time.Time
}

type heldLine struct {
	to     slog.Handler
	record slog.Record
	fix    string // if Postgres has refused a connection: what to do about that
}

func newOutageWatch(log *slog.Logger, ping func(context.Context) error, blocked func() bool) *outageWatch {
	return &outageWatch{ping: ping, blocked: blocked, log: log, wake: make(chan struct{}, 1)}
}

// logger returns the logger for all parts that work with the database.
func (w *outageWatch) logger() *slog.Logger {
	return logtap.Logger(w.log.Handler(), func(_ context.Context, to slog.Handler, _ string, r slog.Record) error {
		return w.take(heldLine{to: to, record: r})
	})
}

// run watches until ctx ends.
func (w *outageWatch) run(ctx context.Context) {
	w.setWatching(true)
	defer w.setWatching(false)
	job.Run(ctx, w.log, job.Job{Run: job.Infallible(w.check), Every: pingEvery, Wake: w.wake})
}

func (w *outageWatch) setWatching(watching bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watching = watching
	w.release(len(w.held))
}

// check pings Postgres if there is a reason to, and releases the lines that have waited for that.
func (w *outageWatch) check(ctx context.Context) {
	w.mu.Lock()
	waiting := len(w.held)
	down := w.down
	w.mu.Unlock()
	if waiting == 0 && !down && !w.blocked() {
		return
	}
	asked := time.Now()
	err := w.ping(ctx)
	if ctx.Err() != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.down = err != nil
	w.cause = refusalCause(err)
	kind := errorKind(err)
	lasts := kind == w.latest // a restart passes through several errors, which aren't each worth a line
	w.latest = kind
	switch {
	case err != nil && !down:
		w.began = asked
		w.logged = kind
		w.fix = pgerr.Fix(err)
		w.log.Error("weir can't reach Postgres; usage and items wait", "error", pgerr.Text(err),
			"fix", cmp.Or(w.fix, "check that the server runs; if database.url names a pooler, its log says why it can't connect"))
	case (refusal(err) || w.cause != "") && pgerr.Fix(err) != w.fix:
		w.fix = pgerr.Fix(err) // the server is back, and there is a new cause, such as a wrong password
		w.logged = kind
		w.log.Error("Postgres refuses weir's connections", append(pgerr.Attrs(err), "error", err)...)
	case err != nil && lasts && kind != w.logged:
		w.logged = kind
		w.fix = pgerr.Fix(err)
		w.log.Error("weir still can't reach Postgres, for another reason", append(pgerr.Attrs(err), "error", pgerr.Text(err))...)
	case err == nil && down:
		w.ended = time.Now()
		w.log.Info("weir reaches Postgres again", "after", w.ended.Sub(w.began).Round(time.Second))
	}
	if w.down {
		waiting = len(w.held)
	}
	w.release(waiting)
}

// errorKind tells the causes of an outage apart. An error's own text won't do, since it may have a port that changes.
func errorKind(err error) string { return pgerr.Kind(err) + pgerr.Fix(err) }

// release writes the first n held lines. mu must be held.
func (w *outageWatch) release(n int) {
	for _, line := range w.held[:n] {
		_ = line.write(w.covers(line)) // as with any line of the log, there is nobody to tell
	}
	w.held = w.held[n:]
}

func (l heldLine) write(asDebug bool) error {
	if asDebug {
		l.record.Level = slog.LevelDebug
	}
	if !l.to.Enabled(context.Background(), l.record.Level) {
		return nil
	}
	return l.to.Handle(context.Background(), l.record)
}

// take writes a line of the log, or holds it for a ping.
func (w *outageWatch) take(line heldLine) error {
	var failure bool
	var failedSince time.Time // a line with the attribute "after" tells the end of a failure that has lasted so long
	for a := range line.record.Attrs {
		switch {
		case a.Key == "error" && line.record.Level >= slog.LevelWarn:
			failure = mayBeOutage(a.Value.Any())
			if err, ok := a.Value.Any().(error); ok && refusal(err) {
				line.fix = pgerr.Fix(err)
			}
		case a.Key == "after" && a.Value.Kind() == slog.KindDuration:
			failedSince = line.record.Time.Add(-a.Value.Duration())
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if failure && !w.down && w.watching && len(w.held) < mostHeld {
		line.record = line.record.Clone()
		w.held = append(w.held, line)
		nudge(w.wake)
		return nil
	}
	return line.write(failure && w.covers(line) || w.explains(failedSince))
}

// covers reports whether the log's line about the outage says all that a failure's line would. It doesn't if Postgres
// has a reason of its own to refuse the stream's role, for example. mu must be held.
func (w *outageWatch) covers(line heldLine) bool {
	return w.down && (line.fix == "" || line.fix == w.fix)
}

// refusal reports whether an error comes from a server that is running.
func refusal(err error) bool { return pgerr.State(err) != "" && !pgerr.Disconnected(err) }

// explains reports whether a failure began in the latest outage. mu must be held.
func (w *outageWatch) explains(failedSince time.Time) bool {
	if w.began.IsZero() || failedSince.Before(w.began.Add(-pingEvery)) {
		return false
	}
	return w.down || failedSince.Before(w.ended)
}

// mayBeOutage reports whether a logged error may come from an outage. That of an HTTP request doesn't, nor a statement
// that Postgres has refused.
func mayBeOutage(logged any) bool {
	err, ok := logged.(error)
	if !ok {
		return true // only its text is known
	}
	if _, ok := errors.AsType[*url.Error](err); ok {
		return false
	}
	return pgerr.State(err) == "" || pgerr.Disconnected(err) || pgerr.Connecting(err)
}

// recovered reports whether the database can be reached, and no longer has the relays' reports from an outage.
func (w *outageWatch) recovered() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.down && time.Since(w.ended) > recoveryTime
}

func (w *outageWatch) scrape(m metric.Scrape) {
	w.mu.Lock()
	down := w.down
	cause := w.cause
	w.mu.Unlock()
	refused := m.Series("database_refusal",
		"1 while Postgres or its pooler refuses the relay, by cause: login, connection_limit, read_only.", "cause")
	if cause != "" {
		refused(1, cause)
	}
	m.Value("database_reachable", metric.Flag(!down),
		"0 while the relay can't connect to Postgres, or gets no answer from it, else 1.")
}

// pingDatabase returns why a database doesn't answer. The pool alone can't tell: all its connections may be busy, or
// somebody may have ended one of them.
func pingDatabase(ctx context.Context, d *shards.Database) error {
	pooled, cancel := context.WithTimeout(ctx, pingWithin)
	defer cancel()
	if err := d.Pool.Ping(pooled); err == nil || pgerr.Connecting(err) {
		return err
	}
	ctx, cancel = context.WithTimeout(ctx, pingWithin)
	defer cancel()
	fresh, err := connect.Open(ctx, d.Settings.Database.URL.Reveal(), 1, nil)
	if err != nil {
		return err
	}
	defer fresh.Close()
	return fresh.Ping(ctx)
}
