package status

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// databasesPage answers which of several databases needs a person.
type databasesPage struct {
	Rows  []*summary // the worst first
	Every time.Duration

	Failed, Unread, Needy int    // databases
	Stopped, Urgent       int    // likewise
	Lost, Twice, Unbilled *int64 // nil unless all databases know theirs
	Sent                  *float64
	Usage                 unbilled.Usage
}

// firstLook is how long the page waits for databases that haven't answered. Later answers come as live updates.
const firstLook = 300 * time.Millisecond

func (c *site) allDatabases(r *http.Request) (*web.View, error) {
	// However many there are, about five are read in a second.
	p := &databasesPage{Every: c.Interval * time.Duration(max(1, len(c.watched)/10))}
	var answers []<-chan struct{}
	for _, d := range c.watched {
		answers = append(answers, d.refresh(p.Every-c.Interval/2))
	}
	waiting, cancel := context.WithTimeout(r.Context(), firstLook)
	defer cancel()
	for i, d := range c.watched {
		select {
		case <-answers[i]:
		case <-waiting.Done():
		}
		s := d.summary.Load()
		if s == nil || time.Since(s.at) > 2*p.Every+c.Patience() { // from when somebody last looked
			s = &summary{Label: d.Config.Label()}
		}
		p.Rows = append(p.Rows, s)
	}
	p.add()
	return &web.View{Data: p, Live: "main", Busy: p.Unread > 0}, nil
}

func (p *databasesPage) add() {
	p.Lost, p.Twice, p.Unbilled, p.Sent = new(int64), new(int64), new(int64), new(float64)
	var parts []unbilled.Part
	for _, s := range p.Rows {
		switch {
		case s.Err != nil:
			p.Failed++
		case s.Overview == nil:
			p.Unread++
		case s.Severity() != problem.Note && !s.Overview.OnlyWaits():
			p.Needy++
		}
		if s.Overview != nil && s.Overview.Stopped() {
			p.Stopped++
		}
		if s.Overview != nil && slices.ContainsFunc(s.Overview.Needs, problem.Case.Pages) {
			p.Urgent++
		}
		o := cmp.Or(s.Overview, &admin.Overview{Flow: &admin.Flow{}})
		p.Lost, p.Twice, p.Unbilled, p.Sent = plus(p.Lost, o.Lost), plus(p.Twice, o.Twice), plus(p.Unbilled, o.Unbilled), plus(p.Sent, o.Sent)
		if o.Usage == nil {
			p.Unbilled = nil
		}
		parts = append(parts, o.Usage.Parts()...)
	}
	p.Usage = unbilled.Add(parts)
	slices.SortStableFunc(p.Rows, func(a, b *summary) int {
		return cmp.Or(stoppedFirst(a)-stoppedFirst(b), b.Severity().Compare(a.Severity()))
	})
}

// stoppedFirst sorts a database that has stopped, or may have, before those that flow.
func stoppedFirst(s *summary) int {
	if s.Err != nil || s.Overview != nil && s.Overview.Stopped() {
		return 0
	}
	return 1
}

// Stoppage says what has stopped in the Stopped databases: in their own words, if they agree.
func (p *databasesPage) Stoppage() string {
	var said []string
	for _, s := range p.Rows {
		if s.Overview != nil && s.Overview.Stopped() {
			said = append(said, s.Overview.Stoppage())
		}
	}
	if said = slices.Compact(said); len(said) == 1 {
		return said[0]
	}
	return "Lanes have stopped"
}

// OnlyMessages reports whether databases have answered, and none of them bills.
func (p *databasesPage) OnlyMessages() bool {
	bills := func(s *summary) bool { return s.Overview != nil && !s.Overview.OnlyMessages() }
	return p.Failed+p.Unread < len(p.Rows) && !slices.ContainsFunc(p.Rows, bills)
}

// Fate returns what becomes of the databases' items.
func (p *databasesPage) Fate() admin.Fate {
	if p.OnlyMessages() {
		return admin.Delivered
	}
	return admin.Billed
}

// plus adds two numbers, if both are known.
func plus[T int64 | float64](a, b *T) *T {
	if a == nil || b == nil {
		return nil
	}
	return new(*a + *b)
}

// mostSummaries limits the databases that the page shows in full. The others are links.
const mostSummaries = 50

func (p *databasesPage) First() []*summary { return p.Rows[:min(mostSummaries, len(p.Rows))] }
func (p *databasesPage) Rest() []*summary  { return p.Rows[min(mostSummaries, len(p.Rows)):] }

// database is one of several.
type database struct {
	*web.Site
	summary     atomic.Pointer[summary] // set by whoever has set summarizing
	summarizing atomic.Bool
}

// refresh begins to read the database's summary, unless it is fresh. The channel is closed when there is nothing to wait for:
// only the request that has begun a read waits for it, so a database that hangs doesn't slow every page.
func (d *database) refresh(fresh time.Duration) <-chan struct{} {
	done := make(chan struct{})
	if s := d.summary.Load(); s != nil && time.Since(s.at) < fresh || !d.summarizing.CompareAndSwap(false, true) {
		close(done)
		return done
	}
	crash.Go(func() {
		defer close(done)
		defer d.summarizing.Store(false)
		s := &summary{Label: d.Config.Label()}
		s.Err = d.InTurn(d.Life, d.Server.Summaries, func(ctx context.Context) (err error) {
			s.Overview, err = d.Read.Overview(ctx)
			return err
		})
		s.at = time.Now()
		d.summary.Store(s)
	})
	return done
}
