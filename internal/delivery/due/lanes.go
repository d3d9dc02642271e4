package due

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/walend"
	"github.com/weir-relay/weir/internal/delivery/homewatch"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// DB is the database of a relay.
type DB interface {
	machine.DB
	walend.DB
}

// Config is what the lanes of a relay have in common. The fields that relay.Config has too mean the same here.
type Config struct {
	DB            DB
	Home          *homewatch.Watch
	Log           *slog.Logger
	PollInterval  time.Duration
	SweepInterval time.Duration
	CheckInterval time.Duration // of the relay's check, which reads the lag
	Databases     int
	Servers       *walend.Servers
	Slot          string // "" if the relay never streams

	OnPoll           func(position uint64) // may be nil
	OnLateStream     func()                // is called before each look beside a stream that is late; may be nil
	OnConnectionLost func()                // is called if a poll gets no response
}

// Lanes finds the due items of all lanes of a relay. One stream, and one statement of the lookout, serve all of them.
type Lanes struct {
	config Config
	all    []*Lane
	byName map[string]*Lane
	news   *news

	streaming    atomic.Bool // the stream announces changes
	streamedOnce atomic.Bool
	pollsOften   atomic.Bool // there never is a stream, and another poll follows within a second

	transaction transaction // the one that the stream is reading; only its goroutine uses this
}

// New returns Lanes without a lane.
func New(c Config) *Lanes {
	return &Lanes{config: c, byName: map[string]*Lane{}, news: newNews()}
}

// Add adds a lane. Call it before anything else.
func (ls *Lanes) Add(c LaneConfig) *Lane {
	l := newLane(c, ls)
	ls.all = append(ls.all, l)
	ls.byName[c.Name] = l
	return l
}

// Start has every lane sweep, and returns the jobs that keep finding items. stream is nil for a relay that only polls.
// Call Stop when the jobs have ended.
func (ls *Lanes) Start(stream *replication.Stream) []job.Job {
	ls.pollsOften.Store(stream == nil && ls.config.PollInterval <= time.Second)
	ls.Sweep(RelayStarts)
	jobs := []job.Job{ls.sweeping(), ls.checkingBookmarks(), newLookout(ls, stream).job()}
	for _, l := range ls.all {
		jobs = append(jobs, l.movingBookmark())
	}
	return jobs
}

// Stop forgets what only holds while the jobs run.
func (ls *Lanes) Stop() {
	ls.pollsOften.Store(false)
	ls.resetStarts()
}

// Sweep has every lane sweep.
func (ls *Lanes) Sweep(why Reason) {
	for _, l := range ls.all {
		l.Sweep(why)
	}
}

func (ls *Lanes) resetStarts() {
	for _, l := range ls.all {
		l.start.reset()
	}
}

// sweeping returns the job that reads all open items now and then, in case a wake was lost or a bookmark is wrong.
func (ls *Lanes) sweeping() job.Job {
	return job.Job{
		Name:    "sweep",
		Failure: "the regular search for overlooked items has failed",
		First:   ls.config.SweepInterval,
		Every:   ls.config.SweepInterval,
		Run: func(ctx context.Context) error {
			ls.Sweep(Regular)
			return ls.checkBookmarks(ctx)
		},
	}
}
