package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/core/fanout"
	"github.com/weir-relay/weir/machine"
)

// ErrNotCompared is returned, wrapped, if the total of all databases isn't known. The provider wasn't asked, and nothing
// was changed. Test with errors.Is.
var ErrNotCompared = errors.New("not compared")

// site is one database during one round, examination or burst.
type site struct {
	*Reconciler
	Database
	all   sites
	now   time.Time // by its own clock, before the provider was asked
	limit time.Time // an item that was accepted later may be missing in the provider's sum
}

// sites are all databases, in the order of Config.Databases. A single database is a list of one.
type sites []*site

// pass is one round, examination or burst, once it has reached all databases.
type pass struct {
	*Reconciler
	sites
	number  int64 // of a round
	budget  int   // the requests that a round has left
	usual   int   // the requests that a daily round makes even if no series is due
	further int   // requests that examine has made, and that aren't counted yet
}

// own returns the database of Config.DB, without asking it anything.
func (r *Reconciler) own() *site {
	return &site{Reconciler: r, Database: Database{r.config.Label, r.config.DB, r.config.PeriodEnds}}
}

// keeper returns the database that has the turns and the allowance.
func (r *Reconciler) keeper() DB {
	if r.first() {
		return r.config.DB
	}
	return r.config.Databases[0].DB
}

func (r *Reconciler) first() bool { return r.config.Databases[0].Label == r.config.Label }

const (
	reachTimeout = 10 * time.Second
	// workTimeout ends work on several databases if one of them has begun to hang.
	workTimeout = 10 * time.Minute
)

// bound limits how long one database can keep the others waiting.
func (r *Reconciler) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if len(r.config.Databases) == 1 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, max(workTimeout, r.config.Interval))
}

// reach begins a pass, once each database has told its time.
//
// Errors: ErrNotCompared, if there are several.
func (r *Reconciler) reach(ctx context.Context) (*pass, error) {
	all := make(sites, len(r.config.Databases))
	for i, d := range r.config.Databases {
		if all[i] = (&site{Reconciler: r, Database: d}); d.Label == r.config.Label {
			all[i] = r.own()
		}
		all[i].all = all
	}
	p := &pass{Reconciler: r, sites: all}
	if len(all) == 1 {
		return p, all[0].readClock(ctx)
	}
	err := fanout.All(ctx, all, fanout.Limits{Within: reachTimeout}, func(ctx context.Context, _ int, d *site) error {
		if err := d.checkHome(ctx); err != nil {
			return d.Wrap(err)
		}
		return d.Wrap(d.readClock(ctx))
	})
	if err != nil {
		return nil, fmt.Errorf("%w, since the provider's sums cover all databases: %w", ErrNotCompared, err)
	}
	return p, nil
}

// readClock reads the database's time: Grace is compared with timestamps that the database wrote.
func (r *site) readClock(ctx context.Context) error {
	err := r.DB.QueryRow(ctx, `SELECT clock_timestamp()`).Scan(&r.now)
	r.now = r.now.UTC()
	r.limit = r.now.Add(-r.config.Grace)
	return machine.Wrap("read the database's time", err)
}

// checkHome refuses a standby, and a copy that no relay has adopted. What they lack would look like the provider's surplus.
func (r *site) checkHome(ctx context.Context) error {
	var away bool
	err := r.DB.QueryRow(ctx, `SELECT EXISTS (SELECT FROM weir.home WHERE copied OR history <> `+machine.HistorySQL+`)`).Scan(&away)
	if away {
		return errors.New("it is a copy that no relay works in yet: start its relay, or run weir adopt")
	}
	return err
}

// each calls do for one database after the other, until it fails.
func (all sites) each(do func(*site) error) error {
	for _, d := range all {
		if err := do(d); err != nil {
			return d.Wrap(err)
		}
	}
	return nil
}

// get returns the database with a label.
func (all sites) get(label string) *site {
	for _, d := range all {
		if d.Label == label {
			return d
		}
	}
	return nil
}

// noteRoundSQL tells a database other than the first that a round has covered it.
const noteRoundSQL = `
UPDATE weir.reconcilers
   SET owner = $2,
       next_pass_at = clock_timestamp() + $3 * interval '1 second',
       reads = $4,
       reads_at = clock_timestamp()
 WHERE exporter = $1`

// overdue returns an error if the relays of the first database have stopped comparing this one.
func (r *Reconciler) overdue(ctx context.Context) error {
	patience := 2*r.config.Interval + time.Minute
	if r.config.OnlyInDoubt || time.Since(r.made) < patience {
		return nil
	}
	var recent bool
	err := r.config.DB.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM weir.reconcilers WHERE exporter = $1 AND next_pass_at > clock_timestamp() - $2 * interval '1 second')`,
		r.config.Exporter, patience.Seconds()).Scan(&recent)
	if recent {
		return nil
	}
	return cmp.Or(err, fmt.Errorf("%w lately by the relays of database %s, which compare the total of all databases: start one, or see its log",
		ErrNotCompared, r.config.Databases[0].Label))
}
