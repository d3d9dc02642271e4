package daemon

import (
	"context"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/relay"
)

// drain is weir run --once: it enqueues and sends what is due, and compares invoices. It also sends what that carries.
func (w *work) drain(ctx context.Context, runner *job.Runner, invoices *invoiceKeepers) error {
	slots, _ := checkpoint.Forgotten(ctx, w.Pool, "") // if the database fails, Drain says so
	for _, s := range slots {
		w.log.Warn("the server keeps its log for a slot, which weir run --once doesn't read", "slot", s.Name, "retained_bytes", s.RetainedBytes, "fix", s.Fix())
	}
	n, err := w.relay.Drain(ctx, w.enqueue...)
	runner.Once(ctx, invoices.jobs()...)
	if invoices.carried && err == nil {
		var more relay.PassResult
		more, err = w.relay.Drain(ctx)
		n.Accepted, n.Retried, n.Uncertain = n.Accepted+more.Accepted, n.Retried+more.Retried, n.Uncertain+more.Uncertain
		n.Rejected, n.Quarantined = n.Rejected+more.Rejected, n.Quarantined+more.Quarantined
	}
	w.log.Info("ran once", "accepted", n.Accepted, "retried", n.Retried, "uncertain", n.Uncertain, "rejected", n.Rejected, "quarantined", n.Quarantined)
	return err
}
