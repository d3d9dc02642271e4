package daemon

import (
	"context"
	"log/slog"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/relay"
)

// worker is a part of weir run that enqueues items: until ctx ends, or once.
type worker interface {
	Run(ctx context.Context)
	Once(ctx context.Context) error
}

// once is weir run --once: it calls first, sends what is due, and calls then. If that has enqueued items, it sends them too.
func once(ctx context.Context, r *relay.Relay, pool *connect.Pool, log *slog.Logger, then func(context.Context) bool, first ...func(context.Context) error) error {
	slots, _ := checkpoint.Forgotten(ctx, pool, "") // if the database fails, Drain says so
	for _, s := range slots {
		log.Warn("the server keeps its log for a slot, which weir run --once doesn't read", "slot", s.Name, "retained_bytes", s.RetainedBytes, "fix", s.Fix())
	}
	n, err := r.Drain(ctx, first...)
	if then(ctx) && err == nil {
		var more relay.PassResult
		more, err = r.Drain(ctx)
		n.Accepted, n.Retried, n.Uncertain = n.Accepted+more.Accepted, n.Retried+more.Retried, n.Uncertain+more.Uncertain
		n.Rejected, n.Quarantined = n.Rejected+more.Rejected, n.Quarantined+more.Quarantined
	}
	log.Info("ran once", "accepted", n.Accepted, "retried", n.Retried, "uncertain", n.Uncertain, "rejected", n.Rejected, "quarantined", n.Quarantined)
	return err
}

// closeLanes closes the connections of the lanes' exporters.
func closeLanes(sending []relay.LaneConfig, log *slog.Logger) {
	for _, lane := range sending {
		if err := exporter.Close(lane.Exporter); err != nil {
			log.Warn("the lane's connections couldn't be closed in order", "lane", lane.Name, "error", err)
		}
	}
}
