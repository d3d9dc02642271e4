package relay

import (
	"context"

	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/homewatch"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// HomeStatus says which copy of its database the relay works in, and whether it may send.
type HomeStatus struct {
	// Kind is the result of the last check; "" before the first.
	Kind HomeKind `json:"kind"`
	// Away reports that the database is a copy, from which the relay sends nothing until an operator has adopted it.
	Away    bool   `json:"away"`
	History string `json:"history"`
}

func (s HomeStatus) String() string { return homewatch.Status(s).String() }

func newHomeWatch(c Config, store *machine.Store) *homewatch.Watch {
	looker := home.Looker{DB: c.Pool, Name: c.Home, Horizon: c.Policy.Horizon}
	if c.Replication != nil {
		rc := *c.Replication
		looker.Reason = func(ctx context.Context, since string) (string, error) {
			return replication.TimelineReason(ctx, rc, since)
		}
	}
	return homewatch.New(looker, store, c.Logger)
}

// homeJob returns the job that checks which copy of the database the relay is connected to. It reports failures as
// troubles.
func (r *Relay) homeJob() job.Job {
	return r.home.Job(r.worked(), func(err error) {
		switch {
		case err == nil:
			r.trouble.works(r.log, "", StepHome)
			r.trouble.works(r.log, "", StepAttend)
		case r.home.Current() != nil: // the copy is known, so the relay keeps sending
			r.trouble.failed(r.log, "", StepAttend, "weir.home not updated; a restore now would leave more items uncertain", err)
		default:
			r.trouble.failed(r.log, "", StepHome, "nothing is sent until weir can tell whether this database is the "+
				"original or a copy", err)
		}
	})
}
