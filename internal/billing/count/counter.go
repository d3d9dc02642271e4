package count

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/count/cadence"
	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// Counter counts a database's usage for as long as Run runs: that of all sources.
type Counter struct {
	pass.Cutter // of weir.usage
	// Plans returns the plan of this relay, and then those of the others that are alive, or nil if they aren't known
	// now. The relay's settings are written into weir.meters before the first cut, as far as no other relay needs those
	// that are there. Nil: no meters are configured.
	Plans func() []Plan
	// Admit is called before the relay's settings are first written, if it is set. While it fails, nothing is counted.
	// It returns the meters whose settings must not be written, and is called again for as long as there are any.
	Admit func(context.Context) (doubted []string, err error)
	// Prepare is called before each cut, if it is set. Without a Label, it is also called when anything has committed, and
	// Sparing leaves the cut out.
	Prepare func(context.Context)
	// Prepared reports whether it is known who pays. Until then, cuts count but don't emit. Nil: it always is.
	Prepared func() bool
	// Interval is the time between cuts. Defaults to 1 s.
	Interval time.Duration
	// Position returns how far the server has written its log, or 0 if that isn't known. While it stands still and no
	// window is due, the counter asks the database nothing. Nil: it is never known.
	Position func() uint64
	// Moved gets a value when Position has changed, if that is only polled. The counter then needn't wait for its own timer.
	Moved <-chan struct{}
	// Streamed gets a value when a replication stream has moved Position. If a meter's every is under a minute and Interval
	// is a second or less, the counter then cuts at once, as far as a tenth of its time allows.
	Streamed <-chan struct{}
	// Sparing is for how long after a cut that found nothing a cheaper look may stand in for the next ones. 0: never.
	Sparing time.Duration
	// Keep is how long rows are kept after they are counted. 0: for ever.
	Keep time.Duration
	// KeepWindows is how long windows are kept after their end, 36 days or more. 0: for ever.
	KeepWindows time.Duration
	// Logger defaults to slog.Default().
	Logger *slog.Logger

	largeRows int  // 0: the usual number
	once      bool // Once runs, not Run

	mu      sync.Mutex
	status  Status
	drift   []string  // that has been logged, and is still there
	passing time.Time // when the pass began that is running; zero if none is

	compared     time.Time       // when the meters were compared with those in force last; zero: they aren't configured yet
	doubted      []string        // by Admit
	wakes        bool            // wakeAnswered has yet to succeed
	plans        string          // of all relays then
	cutters      pass.Rounds     // use rounds()
	planner      cadence.Planner // use plan()
	prober       prober
	commits      int64         // of the latest glance
	surveyed     time.Time     // when a cut was last followed by a survey
	extended     time.Time     // when it looked last whether partitions run out
	short        bool          // they did, and none could be made
	asking       bool          // they do, and a standby has yet to answer
	cuts         chan struct{} // tells retention that a cut has succeeded
	summed       chan struct{} // tells Run that a sum has ended
	beside       crash.Group   // retention, and sums
	locker       string        // who had locked windows at the latest cut
	rival        time.Time     // since when somebody else has been at the usage
	extendLock   lockStreak
	failingSince time.Time // the first of the cuts that fail
	timeouts     int       // how many cuts in a row have waited for a lock in vain
}

// Status is what a Counter has done since it was started.
type Status struct {
	Cuts  int64 `json:"cuts"` // that found something to do
	Rows  int64 `json:"rows"`
	Items int64 `json:"items"`
	// Held is how many windows were held when the counter last looked, at most a minute before its latest cut. Strays
	// count as such.
	Held int64 `json:"held"`
	// Known reports that this look has succeeded. Otherwise Held, Open, Drift and InDoubt are out of date.
	Known bool `json:"known"`
	// Open is how many other windows had something to emit then: one for each series that is in use.
	Open int64 `json:"open"`
	// Drift reports that there was Progress.Drift then.
	Drift bool `json:"drift"`
	// InDoubt is Progress.InDoubt, from then.
	InDoubt int64 `json:"in_doubt"`
	// Took is how long the latest of the cuts took.
	Took time.Duration `json:"took"`
	// CountedAt is when the latest cut began that left nothing to do, or when the log was last seen to stand still after
	// it: the usage before it is in windows.
	CountedAt time.Time `json:"counted_at"`
	// Differences are the meters for which this relay or another one has other settings than those in force.
	Differences []Difference `json:"differences,omitempty"`
	// SlowedBy names the transaction whose old snapshot makes the counter cut less often, "" if none does.
	SlowedBy string `json:"slowed_by,omitempty"`
	// Error is why cuts fail now, "" if they don't.
	Error string `json:"error,omitempty"`
}

// Status returns a copy of the status.
func (c *Counter) Status() Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	status := c.status
	if status.Error == "" && !c.passing.IsZero() && time.Since(c.passing) > longestRivalry {
		status.Error = "an aggregation pass has been waiting for Postgres for over a minute: look for its query in " +
			"pg_stat_activity"
	}
	return status
}

// notePass records when a pass has begun, or with the zero time that it has ended. One that hangs returns no error.
func (c *Counter) notePass(began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.passing = began
}

func (c *Counter) change(f func(*Status)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(&c.status)
}

// Run counts until ctx ends.
func (c *Counter) Run(ctx context.Context) {
	c.cuts = make(chan struct{}, 1)
	c.summed = make(chan struct{}, 1)
	torn, doubts, stop := c.rounds().Delegate(cmp.Or(c.largeRows, pass.LargeRows))
	c.beside.Go(func() { c.retain(ctx) })
	c.beside.Go(func() { job.Run(ctx, c.log(), c.dividing(torn)) })
	c.beside.Go(func() { job.Run(ctx, c.log(), c.judging(doubts)) })

	for {
		if !c.compared.IsZero() {
			_ = c.compare(ctx) // cuts go on with the settings in force; if the database is away, they say so
		}
		c.tick(ctx)
		if !c.awaitTick(ctx) {
			c.beside.Wait() // not deferred: a panic would wait here for ever
			stop()
			return
		}
	}
}

// rounds returns the cutters of all sources.
func (c *Counter) rounds() *pass.Rounds {
	c.cutters.Own = &c.Cutter
	return &c.cutters
}

// dividing is the job that cuts wake if they meet a torn window.
func (c *Counter) dividing(torn <-chan struct{}) job.Job {
	return job.Job{
		Name:    "divide",
		Problem: job.Overdue,
		Bills:   true,
		Run: func(ctx context.Context) error {
			_, err := divide.Divider{DB: c.DB, Label: c.Label}.Run(ctx)
			return err
		},
		Failure: "weir couldn't split counted usage at a billing period's boundary that it learnt late; trying again",
		First:   job.Never,
		Every:   job.Never,
		Wake:    torn,
		Least:   5 * cmp.Or(c.Interval, time.Second),
	}
}

// judging is the job that cuts wake if they leave out usage that may replace deleted rows.
func (c *Counter) judging(doubts <-chan struct{}) job.Job {
	return job.Job{
		Run: func(ctx context.Context) error { return pass.Judge(ctx, c.DB) },
		Failure: "weir couldn't check whether new rows of followed tables replace deleted ones, so those rows aren't " +
			"counted yet; trying again",
		First: job.Never,
		Every: job.Never,
		Wake:  doubts,
		Least: cmp.Or(c.Interval, time.Second),
	}
}

// startSum adds up the large transactions that a cut has left out, unless that is under way.
func (c *Counter) startSum(ctx context.Context) {
	ids, addUp := c.rounds().NextSum()
	if addUp == nil {
		return
	}
	c.beside.Go(func() {
		err := addUp(ctx, c.DB)
		if errors.Is(err, pass.ErrSumming) || ctx.Err() != nil {
			return
		}
		if err != nil {
			c.log().Info("large transactions couldn't be added up separately, so all other usage waits until they are "+
				"counted", "transactions", ids, "reason", err)
		} else {
			c.log().Info("large transactions were added up separately, so that they didn't delay other usage", "transactions", ids)
		}
		wait.Wake(c.summed)
	})
}

// longestRivalry is for how long somebody else may be at the usage before that is an error.
const longestRivalry = time.Minute

// rivalled reports whether somebody else has been at the usage for no longer than a cut may take.
func (c *Counter) rivalled(now time.Time) bool {
	if c.rival.IsZero() {
		c.rival = now
	}
	return now.Sub(c.rival) < longestRivalry
}

// lockTimeout is how long a cut waits for a lock, as beginSQL says.
const lockTimeout = 2 * time.Second

// waited logs the second cut in a row that has waited for a lock in vain. The first may have met a locked window, which
// the second gets past. For another relay, a cut doesn't wait.
func (c *Counter) waited(ctx context.Context, err error, took time.Duration) {
	if !locks.IsLocked(err) || took < lockTimeout {
		c.timeouts = 0
		return
	}
	if c.timeouts++; c.timeouts == 2 {
		c.log().Warn("usage isn't counted while another transaction holds a lock",
			"error", store.Blame(ctx, c.DB, err, store.CutTables...))
	}
}

// note records what a cut has done, and logs an error that is new, or gone.
func (c *Counter) note(done pass.Cut, err error, took time.Duration) {
	c.add(done, took)
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.status.Error
	if err != nil {
		if was == "" {
			c.failingSince = time.Now()
		}
		if c.status.Error = err.Error(); was != c.status.Error {
			c.log().Error("usage isn't counted", "error", err, "problem", problem.Codes(delivery.CountingFails, SourceFails, Lags))
		}
		return
	}
	c.status.Error = ""
	if was != "" {
		c.log().Info("usage is counted again", "after", time.Since(c.failingSince).Round(time.Second),
			"problem", problem.Codes(delivery.CountingFails, SourceFails, Lags))
	}
	if done.Locked != "" && done.Locked != c.locker {
		c.log().Warn("a transaction has locked rows of weir.windows, so their usage waits; all other usage is counted",
			"by", done.Locked, "hint", "end that transaction")
	}
	c.locker = done.Locked
	if !done.More && !done.Large {
		c.status.CountedAt = time.Now().Add(-took)
	}
}

// add adds what a cut has done to the status.
func (c *Counter) add(done pass.Cut, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if done.Rows > 0 || done.Items > 0 || done.Held > 0 {
		c.status.Cuts++
		c.status.Took = took
	}
	c.status.Rows += done.Rows
	c.status.Items += int64(done.Items)
}

// surveyIfDue surveys once a minute.
func (c *Counter) surveyIfDue(ctx context.Context) {
	if time.Since(c.surveyed) >= time.Minute {
		c.surveyed = time.Now()
		c.survey(ctx)
	}
}

// survey reads the progress into the status, and logs drift that is new, whichever relay has found it.
func (c *Counter) survey(ctx context.Context) {
	var p report.Progress
	err := store.Querying(ctx, c.DB, func(db store.Queryer) (err error) {
		p, err = report.ReadProgress(ctx, db)
		return err
	})
	defer c.change(func(s *Status) { s.Known = err == nil })
	if err != nil {
		return // the next cut says so
	}
	var held, open int64
	for _, w := range p.Waiting {
		if w.Held != "" {
			held += w.Windows
		} else {
			open += w.Windows
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, drift := range p.Drift {
		if !slices.Contains(c.drift, drift) {
			c.log().Error("the rows of raw usage differ from what weir has counted, so bills may be wrong",
				"drift", drift, "hint", report.MendDrift,
				"problem", problem.Codes(unbilled.Drift, delivery.Unplaced))
		}
	}
	c.status.Held, c.status.Open, c.status.Drift, c.status.InDoubt = held, open, len(p.Drift) > 0, p.InDoubt
	c.drift = p.Drift
}

func (c *Counter) log() *slog.Logger { return cmp.Or(c.Logger, slog.Default()) }
