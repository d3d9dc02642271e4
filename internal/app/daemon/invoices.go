package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/job"
)

// invoiceRounds is how many reconcile.interval lie between two comparisons of a lane's invoices.
const invoiceRounds = 4

// invoiceKeepers compare the invoices of the lanes that bill. They don't share the reconcilers' rounds, which may be off.
type invoiceKeepers struct {
	*work
	keepers []*invoice.Keeper

	carried           bool            // a round has enqueued items
	measured          string          // what store.Version was at the latest count
	warned            map[string]bool // by lane: the log says that not all invoices are compared
	lines, incomplete *prometheus.GaugeVec
}

func (w *work) invoiceKeepers(reconcilers map[string]*reconcile.Reconciler) *invoiceKeepers {
	k := &invoiceKeepers{
		work:   w,
		warned: map[string]bool{},
		lines: w.metrics.Gauge("invoice_lines",
			"Metered lines of finalized invoices, and usage without a line, by exporter and result: equal, unsettled, settled, not_compared.",
			"exporter", "result"),
		incomplete: w.metrics.Gauge("invoice_comparison_incomplete",
			"1 if the latest comparison of a lane's invoices couldn't read all that it needed. weir doctor says why.",
			"exporter"),
	}
	c := w.Settings
	if !c.First() { // the relays of the first database compare the total
		return k
	}
	for _, l := range w.accounts.lanes {
		var confirming *reconcile.Reconciler
		if c.Confirms(l.name) {
			confirming = reconcilers[l.name]
		}
		k.keepers = append(k.keepers, &invoice.Keeper{
			DB: w.Pool, Databases: lanes.Invoiced(w.with.All), Lane: l.name, Records: l.Records, Feed: l.Records.InvoiceFeed,
			Reads:        lanes.Lender(c, w.Pool, l.name),
			Answers:      c.Usage.Unbilled.Free,
			Reconciler:   confirming,
			Interval:     invoiceRounds * c.Reconcile.Interval,
			CarryForward: lanes.CarriedForward(c, l.name),
			WriteOffUpTo: lanes.WriteOffLimits(c, l.name),
			Unprorated:   c.Usage.Unbilled.For(settle.Unprorated),
			Uninvoiced:   c.Usage.Unbilled.For(settle.Uninvoiced),
			Dropped:      c.Usage.Unbilled.For(settle.Dropped),
			Late:         c.Usage.Unbilled.For(settle.Late),
			Void:         c.Usage.Unbilled.For(settle.Voided),
			Draft:        c.Usage.Unbilled.For(settle.Drafted),
			Deletions: func(ctx context.Context) (map[string]time.Time, error) {
				return periods.Deleted(ctx, w.Pool, l.name)
			},
		})
	}
	return k
}

// jobs keep asking the database whether a lane's round is due.
func (k *invoiceKeepers) jobs() (all []job.Job) {
	var lock sync.Mutex
	for _, keeper := range k.keepers {
		all = append(all, job.Job{
			Name:    "invoices/" + keeper.Lane,
			Failure: "invoices couldn't be compared in lane " + keeper.Lane,
			Problem: job.Overdue,
			Lane:    keeper.Lane,
			Bills:   true,
			Shared:  true,
			Every:   min(k.Settings.Reconcile.Interval, time.Minute),
			Ready:   k.atHome,
			Lock:    &lock,
			Run:     func(ctx context.Context) error { return k.round(ctx, keeper) },
		})
	}
	return all
}

// round runs a lane's round if it is due.
func (k *invoiceKeepers) round(ctx context.Context, keeper *invoice.Keeper) error {
	if !k.atHome() { // a copy of the database must carry nothing forward
		return job.ErrNotDue
	}
	defer k.measure(ctx)
	out, err := keeper.RunIfDue(ctx)
	for _, d := range out.Carried {
		k.carried = true
		k.log.Info("carried late usage forward", "lane", d.Lane, "invoice", d.Invoice, "customer", d.Customer, "meter", d.Meter, "amount", d.Amount.String())
	}
	for _, d := range out.WrittenOff {
		k.log.Info("wrote off usage that missed its invoice",
			"lane", d.Lane, "invoice", d.Invoice, "customer", d.Customer, "meter", d.Meter, "amount", d.Amount.String())
	}
	for _, d := range out.Free {
		k.log.Info("recorded usage as free: it would have cost nothing on the invoice that it missed", "lane", d.Lane,
			"invoice", d.Invoice, "customer", d.Customer, "meter", d.Meter, "amount", d.Amount.String())
	}
	switch {
	case err != nil:
		return err
	case !out.Ran:
		return job.ErrNotDue
	case out.Failure != nil:
		return out.Failure
	case out.Problem != "":
		if !k.warned[keeper.Lane] {
			k.log.Warn("not all invoices were compared; delivery goes on", "lane", keeper.Lane, "why", out.Problem)
		}
		k.warned[keeper.Lane] = true
		return job.ErrUnfinished
	}
	return nil
}

// measure sets the gauges from the database, so that all relays agree. If that fails, they keep their values.
func (k *invoiceKeepers) measure(ctx context.Context) {
	version, err := store.Version(ctx, k.Pool)
	if err != nil || version == k.measured {
		return
	}
	summaries, err := store.Summarize(ctx, k.Pool)
	if k.measured = version; err != nil {
		k.measured = ""
		k.log.Debug("the invoice lines couldn't be counted", "error", err)
	}
	for _, s := range summaries {
		for result, n := range map[string]int{"equal": s.Equal, "unsettled": s.Unsettled, "settled": s.Settled, "not_compared": s.NotCompared} {
			k.lines.WithLabelValues(s.Lane, result).Set(float64(n))
		}
		k.incomplete.WithLabelValues(s.Lane).Set(metric.Flag(s.Problem != ""))
		if s.Problem == "" && k.warned[s.Lane] {
			delete(k.warned, s.Lane)
			k.log.Info("all invoices are compared again", "lane", s.Lane)
		}
	}
}
