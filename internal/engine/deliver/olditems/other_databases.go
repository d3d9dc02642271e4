package olditems

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/core/home"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/internal/engine/deliver/timeout"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/machine"
)

// otherDatabases has a lane of the first database clear the old items of the others. Their own relays may not read the
// provider's sums, since those mean nothing without the total of all databases.
type otherDatabases struct {
	config   reconcile.Config
	looked   time.Time                        // when all were last searched for old items
	clearing map[string]*reconcile.Reconciler // by label, while a database has some
	failure  atomic.Pointer[string]           // as in Keeper
}

// newOtherDatabases returns nil unless rc is for the first of several databases.
func newOtherDatabases(rc reconcile.Config) *otherDatabases {
	if len(rc.Databases) < 2 || rc.Databases[0].Label != rc.Label {
		return nil
	}
	rc.Interval = cmp.Or(rc.Interval, reconcile.Defaults().Interval)
	return &otherDatabases{config: rc, clearing: map[string]*reconcile.Reconciler{}}
}

// waiting reports whether old items remain that the provider can be asked about.
func (o *otherDatabases) waiting() bool { return len(o.clearing) > 0 && o.failure.Load() == nil }

// clearingOthers clears the old items of the other databases.
func (k *Keeper) clearingOthers() job.Job {
	return job.Paced(job.Job{}, func(ctx context.Context) time.Duration {
		if !k.awaitTurn(ctx) {
			return job.Never
		}
		return k.clearOthers(ctx)
	})
}

// othersRetry is the pause after old items of another database couldn't be cleared.
const othersRetry = 5 * time.Second

// clearOthers searches the other databases if that is due, and asks about the old items that it knows of. It returns when to
// call it again.
func (k *Keeper) clearOthers(ctx context.Context) (again time.Duration) {
	o := k.others
	search := time.Since(o.looked) >= o.config.Interval
	if search {
		o.looked = time.Now()
	}
	again = o.config.Interval - time.Since(o.looked)
	var failure error
	for _, d := range o.config.Databases[1:] {
		if o.clearing[d.Label] == nil && !search {
			continue
		}
		done, err := k.clearIn(ctx, d)
		logCleared(k.lane.Log.With("concerns", d.Label), done)
		switch {
		case err != nil:
			failure, again = cmp.Or(failure, d.Wrap(err)), min(again, othersRetry)
		case done.Again == 0:
			delete(o.clearing, d.Label)
		case done.Cleared+done.Uncertain == 0:
			again = min(again, max(done.Again, time.Second))
		default:
			again = min(again, done.Again)
		}
	}
	k.noteClearing(ctx, &o.failure, failure)
	return again
}

// clearIn asks about the old items of one database, for a few seconds. A database that can't be searched, or in which no
// relay may send, has none for now: its own relay reports that.
func (k *Keeper) clearIn(ctx context.Context, d reconcile.Database) (none reconcile.Cleared, err error) {
	o, store := k.others, machine.NewStore(d.DB, k.lane.Store.Policy())
	looking, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	if awaits, _ := k.handedBack(looking, store); !awaits {
		return none, nil
	}
	found, err := home.Looker{DB: d.DB, Name: k.lane.Home.Looker.Name, Horizon: k.lane.Home.Looker.Horizon}.Look(looking)
	if err != nil || found.Kind != home.Same {
		return none, err
	}
	if o.clearing[d.Label] == nil {
		rc := o.config
		rc.Label, rc.DB, rc.PeriodEnds = d.Label, d.DB, d.PeriodEnds
		if o.clearing[d.Label], err = reconcile.New(rc); err != nil {
			return none, err
		}
	}
	at := found.Record.Home()
	return o.clearing[d.Label].Clear(ctx, store.At(at), k.ageIn(at))
}
