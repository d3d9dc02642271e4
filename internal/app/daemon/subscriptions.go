package daemon

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/inserted"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/base/routine"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/handover"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/outboxtable"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/subscription"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// subscriptions is the part of weir run that follows the configured subscriptions. It watches all of the database's,
// since a deploy may have lost one.
type subscriptions struct {
	db        subscription.DB
	log       *slog.Logger
	feed      *inserted.Feed
	mailboxes map[string]*handover.Mailbox // by lane, for the lanes that movers fill
	followers map[string]*subscription.Follower
	movers    []*subscription.Follower               // those of followers that empty an outbox table
	relay     *relay.Relay                           // is told of moved items; nil if nothing is sent. It is set before a follower runs.
	status    latest[map[string]subscription.Status] // empty while it isn't known
}

func newSubscriptions(entries outboxtable.Settings, db subscription.DB, log *slog.Logger) *subscriptions {
	s := &subscriptions{db: db, log: log, feed: inserted.NewFeed(), followers: map[string]*subscription.Follower{}}
	s.mailboxes = map[string]*handover.Mailbox{}
	for name, entry := range entries {
		if entry.Table == "" {
			s.followers[name] = subscription.NewFollower(db, name, entry.Config, log)
			continue
		}
		s.followers[name] = subscription.NewMover(db, name, entry.Config, log, s.enqueued)
		s.followers[name].WaitForSettings(entry.Unapplied)
		s.movers = append(s.movers, s.followers[name])
		for itemName, item := range entry.Items {
			s.mailboxes[cmp.Or(item.Lane, itemName)] = handover.NewMailbox()
		}
	}
	return s
}

// listen has the stream tell of inserts into the application's tables, if anybody waits for them.
func (s *subscriptions) listen(stream *replication.Config) {
	if len(s.followers) > 0 {
		stream.OnInsert = s.wake
	}
	if len(s.movers) > 0 {
		stream.OnMessage = s.feed.Message
	}
}

// wake has those followers look that may read a table. With 0, which says that the stream is late, all movers look.
func (s *subscriptions) wake(table uint32) {
	found := false
	for _, f := range s.movers {
		if table == 0 || f.Table() == table {
			f.Wake()
			found = true
		}
	}
	if found || table == 0 {
		return
	}
	for _, f := range s.followers {
		f.Wake()
	}
}

// polled tells the movers that a poll may have found another end of the WAL.
func (s *subscriptions) polled() {
	for _, f := range s.movers {
		f.Recheck()
	}
}

// enqueued wakes a lane for items that a mover has committed.
func (s *subscriptions) enqueued(lane string, ids []int64) {
	if s.relay != nil {
		s.relay.Enqueued(lane, ids)
	}
}

// recentState returns relayState for one mover, which may ask a thousand times a second. An answer may be a little old,
// since each move checks the history itself.
func (s *subscriptions) recentState() func() inserted.State {
	var state inserted.State
	var asked time.Time
	return func() inserted.State {
		if state.History == "" || time.Since(asked) > 50*time.Millisecond {
			state = s.relayState()
			asked = time.Now()
		}
		return state
	}
}

// relayState tells the movers where the relay works, and who reads the WAL.
func (s *subscriptions) relayState() inserted.State {
	var state inserted.State
	status := s.relay.Status()
	if !status.Home.Away {
		state.History = status.Home.History
	}
	if stream := status.Stream; stream != nil {
		state.Streaming = stream.Mode == replication.Streaming
		state.Standby = stream.Mode == replication.Standby
		state.Lag = time.Duration(stream.LagSeconds * float64(time.Second))
	}
	return state
}

// follow adds the subscriptions.
func (w *work) follow(s *subscriptions, polled *polledPosition) {
	if !w.with.Once { // then the lanes begin with a sweep, after the last move
		s.relay = w.relay
		for _, f := range s.movers {
			f.Join(inserted.Source{Feed: s.feed, State: s.recentState()})
			f.HandOverTo(s.mailboxes)
		}
	}
	every := 5 * time.Minute
	for name, f := range s.followers {
		every = 30 * time.Second
		position := w.relay.Position
		// Without the stream, the relay's polls tell a mover that the WAL stands still, unless they are too rare for it.
		if entry := w.Settings.Subscriptions[name]; entry.Table != "" && w.Settings.Relay.PollInterval <= entry.Interval {
			position = func() uint64 { return cmp.Or(w.relay.Position(), polled.get()) }
		}
		w.loops = append(w.loops, func(ctx context.Context) { f.Run(ctx, position) })
	}
	w.jobs = append(w.jobs, job.Job{Name: "subscriptions", First: every, Every: every, Run: s.look})
	w.enqueue = append(w.enqueue, s.once)
	w.metrics.Add(metric.Scraped(s.scrape))
}

// once enqueues the items of the rows that are there.
func (s *subscriptions) once(ctx context.Context) (err error) {
	for _, f := range s.followers {
		err = errors.Join(err, f.Drain(ctx))
	}
	_ = s.look(ctx) // it only logs
	return err
}

// look reads the status, and logs problems that are new.
func (s *subscriptions) look(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	all, err := subscription.ReadStatus(routine.Check(ctx), s.db) // a relay that follows none need not read them; a follower says what fails
	was, now := s.status.get(), map[string]subscription.Status{}
	for _, one := range all {
		if now[one.Name] = one; one.Problem != "" && one.Problem != was[one.Name].Problem {
			s.log.Error("the table subscription has a problem that you must fix", "subscription", one.Name, "error", one.Problem,
				"problem", subscription.Failing.Code)
		}
	}
	s.status.set(now)
	return job.Reported(err)
}

// problems returns the followers that fail, and of which an inspection finds nothing: the database lacks their
// subscription or some of this relay's settings for it, or doesn't let the relay read it.
func (s *subscriptions) problems() (all []problem.Case) {
	for name, f := range sorted.Map(s.followers) {
		if unapplied := f.Unapplied(); unapplied != nil {
			all = append(all, subscription.Failing.New(subscription.UnappliedFix,
				"a relay sends no rows of table subscription %s: %s", name, unapplied.Cause()))
		} else if _, known := s.status.get()[name]; !known && f.Failing.Load() {
			all = append(all, subscription.Failing.New("the relay's log says why, and `weir doctor` says what to do",
				"the rows of table subscription %s don't become items, so they aren't sent", name))
		}
	}
	return all
}

func (s *subscriptions) scrape(m metric.Scrape) {
	items := m.Series("subscription_items_total",
		"Items that this relay has enqueued for rows of a subscription.", "subscription")
	skipped := m.Series("subscription_skipped_rows_total",
		"Rows of a subscription that this relay has skipped, since they map to nothing.", "subscription")
	fallbacks := m.Series("subscription_move_fallbacks_total",
		"Moves from an outbox table that this relay has taken back and repeated in a slower way. No row is lost by that. The log names a cause once, after five such moves.",
		"subscription")
	held := m.Series("subscription_held_rows",
		"Rows of a subscription that can't become items. weir subscriptions says why.", "subscription")
	failing := m.Series("subscription_failing",
		"Whether a subscription fails, is set up wrongly, or is followed by no relay: 1 or 0.", "subscription")
	fails := map[string]bool{}
	for name, one := range s.status.get() {
		held(float64(one.Held), name)
		fails[name] = one.Problem != ""
	}
	for name, f := range s.followers {
		items(float64(f.Items.Load()), name)
		skipped(float64(f.Skipped.Load()), name)
		if slices.Contains(s.movers, f) {
			fallbacks(float64(f.Fallbacks()), name)
		}
		fails[name] = fails[name] || f.Failing.Load()
	}
	for name, yes := range fails {
		failing(metric.Flag(yes), name)
	}
}
