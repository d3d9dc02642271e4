package relay

import (
	"cmp"
	"context"
	"time"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// clearingOthers clears the old items of the other databases.
func (l *lane) clearingOthers() job.Job {
	return job.Paced(job.Job{}, func(ctx context.Context) time.Duration {
		if l.home.wait(ctx) == nil || !l.turn(ctx) {
			return job.Never
		}
		return l.clearOthers(ctx)
	})
}

// othersRetry is the pause after old items of another database couldn't be cleared.
const othersRetry = 5 * time.Second

// clearOthers searches the other databases if that is due, and asks about the old items that it knows of. It returns when to
// call it again.
func (l *lane) clearOthers(ctx context.Context) (again time.Duration) {
	o := l.old.others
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
		done, err := l.clearIn(ctx, d)
		logCleared(l.log.With("concerns", d.Label), done)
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
	l.noteClearing(ctx, &o.failure, failure)
	return again
}

// clearIn asks about the old items of one database, for a few seconds. A database that can't be searched, or in which no
// relay may send, has none for now: its own relay reports that.
func (l *lane) clearIn(ctx context.Context, d reconcile.Database) (none reconcile.Cleared, err error) {
	o, store := l.old.others, machine.NewStore(d.DB, l.store.Policy())
	looking, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	if awaits, _ := l.handedBack(looking, store); !awaits {
		return none, nil
	}
	found, err := home.Looker{DB: d.DB, Name: l.home.looker.Name, Horizon: l.home.looker.Horizon}.Look(looking)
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
	return o.clearing[d.Label].Clear(ctx, store.At(at), machine.Age{Memory: l.old.memory, Absent: at.Absent})
}
