package trial

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/trial/demo"
)

// demoCommand returns weir demo.
func demoCommand() *kit.Command {
	var keep bool
	var rate int
	c := &kit.Command{
		Use:   "demo",
		Short: "See weir work: a private Postgres, a Stripe sandbox, and a relay that is killed",
		Long: `Bill made-up usage while things go wrong, and check the result. The demo touches nothing of yours:
it starts a private Postgres, and a sandbox that imitates Stripe. The sandbox loses 1 % of its
responses and fails 1 % of the requests.

A relay (weir's sending process) first adds up raw usage events, and then sends a few thousand
records from the outbox one by one. The demo kills the relay with SIGKILL once in each phase.

The report at the end shows:
  - the total of the raw usage at each step, from your rows to Stripe
  - how long single events took to reach Stripe
  - how many records were billed once, twice or never, according to the sandbox's own ledger
  - what weir finds when it compares its records with Stripe's, after some deliberate mistakes
  - the finalized invoices for the raw usage, and weir's explanation of one of them
  - the webhook message that a customer has reached a usage threshold

The exit code is 0 only if every billable record was billed once, each invoice equals the usage
that was recorded, and the threshold's message was sent once.`,
		On:  kit.NoDatabase,
		Run: func(ctx context.Context, a *kit.App) error { return runDemo(ctx, a, keep, rate) },
	}
	c.BoolVar(&keep, "keep", false, "keep everything running at the end until you press Ctrl-C")
	c.PositiveVar(&rate, "rate", 500, "number of records to enqueue a `second`")
	return c
}

func runDemo(ctx context.Context, a *kit.App, keep bool, rate int) error {
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find weir's own executable: %w", err)
	}
	var log strings.Builder
	screen := &screen{w: a.Screen, terminal: kit.IsTerminal(a.Screen), began: time.Now()}
	d, err := demo.Start(ctx, demo.Options{Program: program, Log: &log, Progress: screen.show, Rate: rate})
	if err != nil {
		screen.end()
		return fmt.Errorf("set up the demo: %w", err)
	}
	report, err := d.Run(ctx)
	screen.end()
	if err == nil {
		printReport(a.Result(report), report)
		if keep {
			printKept(a.Screen, program, d)
			<-ctx.Done()
		}
		err = report.Err()
	}
	closing := d.Close() // until then, the relay writes to log
	if err != nil {
		a.Stderr.Say("The relay's log:\n%s", &log)
	}
	return errors.Join(err, closing)
}

// printReport prints the tables at the end.
func printReport(w kit.Text, r *demo.Report) {
	printUsage(w, r.Usage)
	w.Say("\nFor a meter with the setting every: 1s, Stripe had each of %d single events within %.0f ms of its commit "+
		"(p50: %.0f ms).",
		r.UsageToSend.Items, math.Ceil(r.UsageToSend.Max), r.UsageToSend.P50)
	w.Say("Postgres's write-ahead log (WAL) wakes the relay at each commit, so these events didn't wait for a timer.")
	ms := func(v float64) string { return fmt.Sprintf("%.2f ms", v) }
	w.Say("\nA few thousand records, with a relay that was killed halfway:")
	t := w.Table()
	t.Row("enqueued", r.Enqueued, "committed by the producer")
	t.Row("billed once", r.BilledOnce, fmt.Sprintf("of %d billable records, according to the sandbox's ledger", r.Eligible))
	t.Row("billed twice", r.BilledTwice, "must be 0")
	t.Row("lost", r.Lost, "must be 0")
	t.Row("quarantined", r.Quarantined, "not sent: the demo includes an ineligible record and an unknown meter on purpose")
	t.Row("other states", r.Rejected+r.Uncertain, "rejected or uncertain")
	t.Row("commit → Stripe p50", ms(r.CommitToSend.P50), fmt.Sprintf("%d records, while the relay ran", r.CommitToSend.Items))
	t.Row("commit → Stripe p99", ms(r.CommitToSend.P99), "")
	t.Row("  during the crash", ms(r.Interrupted.Max), fmt.Sprintf("at most, for %d records; the relay was down for %.0f ms", r.Interrupted.Items, r.Outage))
	t.Row("replication lag", fmt.Sprintf("%d B", r.ReplicationLagBytes), "at the end")
	for name, n := range r.Faults {
		t.Row("fault", n, name)
	}
	t.Row("requests", r.Requests, fmt.Sprintf("to the sandbox, in %.1f s", r.Seconds))
	t.Print()
	printEvidence(w, r.Evidence)
	w.Say("\nThe finalized invoices for the raw usage. INVOICED must equal ROWS, the usage that was recorded:")
	t = w.Table("INVOICE", "CUSTOMER", "METER", "ROWS", "INVOICED", "WEIR INVOICES")
	for _, l := range r.Invoices {
		t.Row(l.Invoice, l.Customer, l.Meter, l.Rows, l.Invoiced, l.Status)
	}
	t.Print()
	fmt.Fprintf(w, "\nWhat weir explain tells the customer's support agent:\n%s", r.Explained)
	w.Say("\nWhat the application's webhook received when a customer reached a usage threshold. It must be one message:")
	for _, c := range r.Crossings {
		w.Say("%s has used %s %% of its limit of %s %s.", c.Tenant, c.Step, c.Limit, c.Meter)
	}
}

// printUsage prints what became of the raw usage.
func printUsage(w kit.Text, u *demo.Usage) {
	w.Say("Raw usage, with a relay that was killed while it counted. The total must be the same at each step:")
	t := w.Table()
	t.Row("rows", u.Committed, fmt.Sprintf("committed in %d rows; %d others were rolled back", u.Rows, u.Undone))
	t.Row("windows", u.Counted, "added up by weir, by customer and hour")
	t.Row("items", u.Emitted, fmt.Sprintf("sent as %d events, including late usage and a correction", u.Items))
	t.Row("billed", u.Billed, "according to the sandbox's ledger")
	t.Print()
}

// printEvidence prints what happened to items after Stripe had accepted them.
func printEvidence(w kit.Text, e *demo.Evidence) {
	w.Say("\nAfter weir has compared its records with Stripe's. A few more items (events) went wrong on purpose:")
	t := w.Table()
	t.Row("confirmed", e.Confirmed, "items that Stripe's own hourly sums confirm")
	t.Row("drift", len(e.Drifts), "hours whose sums differ; one is intended, since another program also reported usage")
	for _, d := range e.Drifts {
		t.Row("", "", fmt.Sprintf("%s on %s: weir has %s, Stripe %s", d.Customer, d.Meter, d.Weir, d.Stripe))
	}
	t.Row("refused late", e.Rejected, "Stripe accepted it, then reported an error: no such customer")
	t.Row("correction", e.Cancelled, "cancelled an earlier event")
	t.Row("uncertain", e.Recovered, "Stripe never responded; its sum shows that the event arrived")
	t.Print()
}

// printKept prints what is running, and how to use it.
func printKept(w io.Writer, program string, d *demo.Demo) {
	fmt.Fprintf(w, `
Everything is still running. Try this in another terminal:

  export WEIR_CONFIG=%[2]s
  %[1]s status
  %[1]s list --attention
  %[1]s invoices
  %[1]s explain cus_DemoUsage0 --hours
  %[1]s doctor
  %[3]s -c "SELECT id, state, identifier FROM weir.items LIMIT 5"
  curl %[4]s/metrics
  curl %[5]s/_sandbox/summary

Ctrl-C stops and removes everything.
`, sanitize.Argument(program), sanitize.Argument(d.Config()), d.Psql(), d.Listen(), d.Stripe())
}

// screen shows progress: on a terminal in one line that it overwrites, elsewhere in one line for each step.
type screen struct {
	mu       sync.Mutex // the demo's steps come from several goroutines
	w        io.Writer
	terminal bool
	step     string
	began    time.Time
}

func (s *screen) show(p demo.Progress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := p.Step != "" && p.Step != s.step
	if changed {
		s.step = p.Step
	}
	line := fmt.Sprintf("%5.1fs  %-43s", time.Since(s.began).Seconds(), s.step)
	if p.Total > 0 {
		line += fmt.Sprintf("  enqueued %5d/%d  billed %5d", p.Enqueued, p.Total, p.Billed)
	}
	switch {
	case s.terminal && changed:
		fmt.Fprintf(s.w, "\r\033[K%s\n", line)
	case s.terminal:
		fmt.Fprintf(s.w, "\r\033[K%s", line)
	case changed:
		fmt.Fprintln(s.w, line)
	}
}

func (s *screen) end() {
	if s.terminal {
		fmt.Fprint(s.w, "\r\033[K")
	}
}
