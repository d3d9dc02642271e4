package reconcile

import (
	"context"
	"time"

	"github.com/weir-relay/weir/machine"
)

// oblivion says of which hours weir's sums may lack something.
type oblivion struct {
	removed time.Time // up to then, a database may have removed accepted items
	kept    time.Time // before then, it may have removed what was confirmed, unless the hour differs
}

func (o oblivion) covers(b *bucket) bool {
	return !b.Hour.After(o.removed) || !b.drifted && b.Hour.Before(o.kept)
}

// forgotten returns the latest bounds of all databases: the total lacks what any of them has removed. Call it after reading
// the buckets, so that it covers a removal at the same time.
func (all sites) forgotten(ctx context.Context) (o oblivion, err error) {
	err = all.each(func(d *site) error {
		clock := *d
		if err := clock.readClock(ctx); err != nil {
			return err
		}
		if kept := clock.now.Add(-d.config.Keep); kept.After(o.kept) {
			o.kept = kept
		}
		removed, err := machine.RemovedUntil(ctx, d.DB, d.config.Exporter)
		if removed.After(o.removed) {
			o.removed = removed
		}
		return err
	})
	return o, err
}

// forget takes back all that the comparison has concluded from the sums.
func (f *Comparison) forget() {
	f.Status = Forgotten
	f.Why = "weir may have removed a part of what it sent in this hour, so the sums prove nothing: ask the provider"
	for i := range f.Doubts {
		if d := &f.Doubts[i]; d.Verdict != Reported {
			d.Verdict, d.Why = CannotTell, f.Why
		}
	}
}
