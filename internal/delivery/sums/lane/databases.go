package lane

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// ErrNotCompared is returned, wrapped, if the total of all databases isn't known. The provider wasn't asked, and nothing
// was changed. Test with errors.Is.
var ErrNotCompared = errors.New("not compared")

// Shard is one database during one round, examination or burst.
type Shard struct {
	*Lane
	Database
	All   Shards
	Now   time.Time // by its own clock, before the provider was asked
	Limit time.Time // an item that was accepted later may be missing in the provider's sum
}

// Shards are all databases, in the order of Config.Databases. A single database is a list of one.
type Shards []*Shard

// Run is one round, examination or burst, once it has reached all databases.
type Run struct {
	*Lane
	Shards
	UncountedRequests int // requests that compare.Examine has made, and that aren't counted yet
}

// Own returns the database of Config.DB, without asking it anything.
func (l *Lane) Own() *Shard {
	return &Shard{Lane: l, Database: Database{l.Config.Label, l.Config.DB, l.Config.PeriodEnds}}
}

// Keeper returns the database that has the turns and the allowance.
func (l *Lane) Keeper() DB {
	if l.First() {
		return l.Config.DB
	}
	return l.Config.Databases[0].DB
}

// First reports whether Config.DB is the first of the databases. Only its relays run rounds.
func (l *Lane) First() bool { return l.Config.Databases[0].Label == l.Config.Label }

const (
	reachTimeout = 10 * time.Second
	// workTimeout ends work on several databases if one of them has begun to hang.
	workTimeout = 10 * time.Minute
)

// Bound limits how long one database can keep the others waiting.
func (l *Lane) Bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if len(l.Config.Databases) == 1 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, max(workTimeout, l.Config.Interval))
}

// Reach begins a run, once each database has told its time.
//
// Errors: ErrNotCompared, if there are several.
func (l *Lane) Reach(ctx context.Context) (*Run, error) {
	all := make(Shards, len(l.Config.Databases))
	for i, d := range l.Config.Databases {
		if all[i] = (&Shard{Lane: l, Database: d}); d.Label == l.Config.Label {
			all[i] = l.Own()
		}
		all[i].All = all
	}
	p := &Run{Lane: l, Shards: all}
	if len(all) == 1 {
		return p, all[0].ReadClock(ctx)
	}
	err := fanout.All(ctx, all, fanout.Limits{Within: reachTimeout}, func(ctx context.Context, _ int, d *Shard) error {
		if err := d.checkHome(ctx); err != nil {
			return d.Wrap(err)
		}
		return d.Wrap(d.ReadClock(ctx))
	})
	if err != nil {
		return nil, fmt.Errorf("%w, since the provider's sums cover all databases: %w", ErrNotCompared, err)
	}
	return p, nil
}

// ReadClock reads the database's time: Grace is compared with timestamps that the database wrote.
func (d *Shard) ReadClock(ctx context.Context) error {
	err := d.DB.QueryRow(ctx, `SELECT clock_timestamp()`).Scan(&d.Now)
	d.Now = d.Now.UTC()
	d.Limit = d.Now.Add(-d.Config.Grace)
	return fetch.Wrap("read the database's time", err)
}

// checkHome refuses a standby, and a copy that no relay has adopted. What they lack would look like the provider's surplus.
func (d *Shard) checkHome(ctx context.Context) error {
	var away bool
	err := d.DB.QueryRow(ctx, `SELECT EXISTS (SELECT FROM weir.home WHERE copied OR history <> `+machine.HistorySQL+`)`).Scan(&away)
	if away {
		return errors.New("it is a copy that no relay works in yet: start its relay, or run weir adopt")
	}
	return err
}

// Each calls do for one database after the other, until it fails.
func (all Shards) Each(do func(*Shard) error) error {
	for _, d := range all {
		if err := do(d); err != nil {
			return d.Wrap(err)
		}
	}
	return nil
}

// Get returns the database with a label.
func (all Shards) Get(label string) *Shard {
	for _, d := range all {
		if d.Label == label {
			return d
		}
	}
	return nil
}

// Over returns the end of the last hour that can be compared.
func (all Shards) Over() time.Time {
	end := HourOf(all[0].Limit)
	for _, d := range all {
		end = min(end, HourOf(d.Limit))
	}
	return time.Unix(end, 0).UTC()
}
