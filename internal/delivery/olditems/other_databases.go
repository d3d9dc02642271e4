package olditems

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/sums"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// otherDatabases has a lane of the first database clear the old items of the others. Their own relays may not read the
// provider's sums, since those mean nothing without the total of all databases.
type otherDatabases struct {
	all      []sums.Other
	every    time.Duration           // between searches
	looked   time.Time               // when all were last searched for old items
	clearing map[string]sums.Clearer // by label, while a database has some
	failure  atomic.Pointer[string]  // as in Keeper
}

// newOtherDatabases returns nil if there are none.
func newOtherDatabases(all []sums.Other, every time.Duration) *otherDatabases {
	if len(all) == 0 {
		return nil
	}
	return &otherDatabases{all: all, every: every, clearing: map[string]sums.Clearer{}}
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
	search := time.Since(o.looked) >= o.every
	if search {
		o.looked = time.Now()
	}
	again = o.every - time.Since(o.looked)
	var failure error
	for _, d := range o.all {
		if o.clearing[d.Label] == nil && !search {
			continue
		}
		done, err := k.clearIn(ctx, d)
		logCleared(k.lane.Log.With("concerns", d.Label), done)
		switch {
		case err != nil:
			failure, again = cmp.Or(failure, fanout.Wrap(d.Label, err)), min(again, othersRetry)
		case done.Again == 0:
			delete(o.clearing, d.Label)
		case done.Changed() == 0:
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
func (k *Keeper) clearIn(ctx context.Context, d sums.Other) (none sums.Cleared, err error) {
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
		if o.clearing[d.Label], err = d.Clearer(); err != nil {
			return none, err
		}
	}
	at := found.Record.Home()
	return o.clearing[d.Label].Clear(ctx, store.At(at), k.ageIn(at))
}
