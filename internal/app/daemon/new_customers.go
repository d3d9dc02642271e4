package daemon

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/job"
)

// newCustomersJob looks up a lane's new customers. It makes no statement unless this relay has sent an item since.
func (w *work) newCustomersJob(lane string, r *reconcile.Reconciler) job.Job {
	var covered time.Time
	return job.Job{
		Name:    "new_customers/" + lane,
		Failure: "weir can't check that the provider knows the new customers of lane " + lane,
		Lane:    lane,
		Every:   min(w.Settings.Reconcile.Interval, time.Minute),
		Ready:   w.atHome,
		Run: func(ctx context.Context) error {
			// An acceptance is saved a moment after the lane has noted it, so one more look follows the last.
			if sent := w.lastSent(lane); !sent.After(covered) {
				return job.ErrNotDue
			}
			began := time.Now()
			err := r.LookUpNewCustomers(ctx)
			if err == nil {
				covered = began.Add(-savingTakes)
			}
			return err
		},
	}
}

const savingTakes = 10 * time.Second

// lastSent returns when the provider last accepted an item of a lane from this relay, or the zero time.
func (w *work) lastSent(lane string) time.Time {
	for _, l := range w.relay.Status().Lanes {
		if l.Name == lane && l.LastSuccess != nil {
			return *l.LastSuccess
		}
	}
	return time.Time{}
}
