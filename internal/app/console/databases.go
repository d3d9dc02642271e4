package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/core/health"
)

// databasesPage answers which of several databases needs a person.
type databasesPage struct {
	Rows  []*summary // the worst first
	Every time.Duration

	Failed, Unread, Needy int    // databases
	Lost, Twice, Unbilled *int64 // nil unless all databases know theirs
	Sent                  *float64
}

// firstLook is how long the page waits for databases that haven't answered. Later answers come as live updates.
const firstLook = 300 * time.Millisecond

func (c *Console) allDatabases(r *http.Request) (*view, error) {
	// However many there are, about five are read in a second.
	p := &databasesPage{Every: c.feeds.interval * time.Duration(max(1, len(c.databases)/10))}
	var answers []<-chan struct{}
	for _, d := range c.databases {
		answers = append(answers, d.refresh(p.Every-c.feeds.interval/2))
	}
	waiting, cancel := context.WithTimeout(r.Context(), firstLook)
	defer cancel()
	for i, d := range c.databases {
		select {
		case <-answers[i]:
		case <-waiting.Done():
		}
		s := d.summary.Load()
		if s == nil || time.Since(s.at) > 2*p.Every+c.patience() { // from when somebody last looked
			s = &summary{Label: d.config.Label()}
		}
		p.Rows = append(p.Rows, s)
	}
	p.add()
	return &view{Data: p, Live: "main", Busy: p.Unread > 0}, nil
}

func (p *databasesPage) add() {
	p.Lost, p.Twice, p.Unbilled, p.Sent = new(int64), new(int64), new(int64), new(float64)
	for _, s := range p.Rows {
		switch {
		case s.Err != nil:
			p.Failed++
		case s.Overview == nil:
			p.Unread++
		case s.Level() != health.Info:
			p.Needy++
		}
		o := cmp.Or(s.Overview, &admin.Overview{Flow: &admin.Flow{}})
		p.Lost, p.Twice, p.Unbilled, p.Sent = plus(p.Lost, o.Lost), plus(p.Twice, o.Twice), plus(p.Unbilled, o.Unbilled), plus(p.Sent, o.Sent)
	}
	order := []health.Level{health.Bad, health.Warn, health.Info}
	slices.SortStableFunc(p.Rows, func(a, b *summary) int { return slices.Index(order, a.Level()) - slices.Index(order, b.Level()) })
}

// plus adds two numbers, if both are known.
func plus[T int64 | float64](a, b *T) *T {
	if a == nil || b == nil {
		return nil
	}
	return new(*a + *b)
}

// mostRows limits the databases that the page shows in full. The others are links.
const mostRows = 50

func (p *databasesPage) First() []*summary { return p.Rows[:min(mostRows, len(p.Rows))] }
func (p *databasesPage) Rest() []*summary  { return p.Rows[min(mostRows, len(p.Rows)):] }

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
		s := &summary{Label: d.config.Label()}
		s.Err = d.inTurn(d.life, d.server.summaries, func(ctx context.Context) (err error) {
			s.Overview, err = d.read.Overview(ctx)
			return err
		})
		s.at = time.Now()
		d.summary.Store(s)
	})
	return done
}

// inTurn runs a read for a page about all databases, when the server has room for it.
func (d *database) inTurn(ctx context.Context, turns chan struct{}, read func(context.Context) error) (err error) {
	select {
	case turns <- struct{}{}:
		defer func() { <-turns }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if d.server.databases > perServer {
		defer d.read.Rest()
	}
	defer d.contain(&err)
	ctx, cancel := context.WithTimeout(ctx, d.patience())
	defer cancel()
	return read(ctx)
}

// serveDatabase passes a request on to the pages of the database that its path names.
func (c *Console) serveDatabase(w http.ResponseWriter, r *http.Request) error {
	for _, d := range c.databases {
		if d.config.Label() == r.PathValue("label") {
			d.pages().ServeHTTP(w, r)
			return nil
		}
	}
	return notFound("There is no database %s: %s.", r.PathValue("label"), c.config.Choices())
}
