package demo

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/script"
	"github.com/weir-relay/weir/outbox"
)

// Run runs the demo. First it shows how weir adds up raw usage, and how soon that can arrive. Then it relays the sample:
// it lets the producer commit, kills the relay when half is billed, starts it again, waits until nothing is left to do,
// and reports. At the end it shows how weir compares items with Stripe's sums, and the raw usage with its invoices. The
// relay keeps running.
func (d *Demo) Run(ctx context.Context) (*Report, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, d.options.Deadline,
		fmt.Errorf("the demo did not finish within %s: the machine may be overloaded", units.Duration(d.options.Deadline)))
	defer cancel()
	stopShowing := script.Repeat(ctx, showEvery, showEvery, func() error { d.step(""); return nil })
	defer stopShowing() //nolint:errcheck // no step fails

	d.step("starting the relay")
	if err := d.start(ctx); err != nil {
		return nil, fmt.Errorf("wait for the relay: %w", err)
	}
	if err := d.setLimit(ctx); err != nil {
		return nil, fmt.Errorf("set a threshold: %w", err)
	}
	usage, err := d.usage(ctx)
	if err != nil {
		return nil, fmt.Errorf("usage: %w", err)
	}
	usageToSend, err := d.timeUsage(ctx)
	if err != nil {
		return nil, fmt.Errorf("time single events: %w", err)
	}

	start := time.Now()
	d.before = d.stripe.Totals().Billed
	d.step("relaying")
	produced := make(chan error, 1)
	go func() { produced <- d.producer.run(ctx, d.pool, d.options.Rate) }()
	err = d.relay.Await(ctx, func() (bool, error) { return d.billed() >= len(d.producer.items)/2, nil })
	if err != nil {
		return nil, fmt.Errorf("wait for the first half of the records: %w", err)
	}

	d.step("the relay is killed with SIGKILL")
	var outage outage
	outage.from = time.Now()
	if err := d.relay.Kill(); err != nil {
		return nil, fmt.Errorf("kill the relay: %w", err)
	}
	if err := d.start(ctx); err != nil {
		return nil, fmt.Errorf("wait for the relay after the kill: %w", err)
	}
	outage.to = time.Now()

	d.step("relaying, after the crash")
	if err := <-produced; err != nil {
		return nil, err
	}
	if err := d.relay.AwaitTrue(ctx, d.pool, atRestSQL); err != nil {
		return nil, fmt.Errorf("wait for the last item: %w", err)
	}
	report, err := d.report(ctx, outage, time.Since(start))
	if err != nil {
		return nil, err
	}
	report.Usage = usage
	report.UsageToSend = usageToSend
	if report.Evidence, err = d.evidence(ctx); err != nil {
		return nil, fmt.Errorf("compare weir's records with the sandbox's: %w", err)
	}
	if report.Invoices, err = d.invoices(ctx); err != nil {
		return nil, fmt.Errorf("invoices: %w", err)
	}
	if len(report.Invoices) > 0 {
		d.step("weir explain")
		out, err := d.command(ctx, "explain", report.Invoices[0].Invoice).Output()
		if report.Explained = string(out); err != nil { // also if a difference is unexplained
			return nil, fmt.Errorf("weir explain: %w\n%s", err, out)
		}
	}
	report.Crossings = d.hook.crossings()
	d.step("done")
	return report, nil
}

// outage returns how long no relay streamed.
type outage struct{ from, to time.Time }

// atRestSQL reports whether no item is left to work on.
const atRestSQL = `SELECT NOT EXISTS (SELECT FROM weir.deliveries WHERE open)`

// showEvery is how often the progress is reported.
const showEvery = 150 * time.Millisecond

// start runs the relay, with additional arguments, and returns once it streams.
func (d *Demo) start(ctx context.Context, args ...string) (err error) {
	o := d.program
	o.Args = args
	if d.relay, err = process.Start(o); err != nil {
		return err
	}
	d.Defer(d.relay.Stop)
	return d.relay.AwaitStreaming(ctx)
}

// producer is a service that meters its customers. It commits a few records at a time.
type producer struct {
	items    []outbox.Item
	enqueued atomic.Int64 // committed
}

func (p *producer) read(records io.Reader) error {
	lines := bufio.NewScanner(records)
	for lines.Scan() {
		var item outbox.Item
		if err := json.Unmarshal(lines.Bytes(), &item); err != nil {
			return fmt.Errorf("example record %d: %w", len(p.items)+1, err)
		}
		p.items = append(p.items, item)
	}
	return lines.Err()
}

// run commits the records, one to five in a transaction, rate a second.
func (p *producer) run(ctx context.Context, pool *connect.Pool, rate int) error {
	start := time.Now()
	for i, size := 0, 1; i < len(p.items); size = size%5 + 1 {
		batch := p.items[i:min(i+size, len(p.items))]
		if err := enqueue(ctx, pool, batch); err != nil {
			return err
		}
		i += len(batch)
		p.enqueued.Store(int64(i))
		due := start.Add(time.Duration(i) * time.Second / time.Duration(rate))
		if err := wait.For(ctx, time.Until(due)); err != nil {
			return err
		}
	}
	return nil
}

// enqueue commits items in one transaction.
func enqueue(ctx context.Context, pool *connect.Pool, items []outbox.Item) error {
	return fetch.Wrap("enqueue", pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		_, err := outbox.Enqueue(ctx, tx, items...)
		return err
	}))
}
