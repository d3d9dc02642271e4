package demo

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/trial/localhttp"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/sample"
	"github.com/weir-relay/weir/internal/trial/script"
	"github.com/weir-relay/weir/migrations"
)

// Start sets a demo up: everything except the relay.
func Start(ctx context.Context, o Options) (_ *Demo, err error) {
	if o.Rate == 0 {
		o.Rate = 500
	}
	if o.Deadline == 0 {
		o.Deadline = 10 * time.Minute
	}
	if o.Progress == nil {
		o.Progress = func(Progress) {}
	}
	d := &Demo{options: o, program: process.Options{Program: o.Program, Log: o.Log}, hook: hook{received: map[string]Crossing{}}}
	defer d.CloseIfFailed(&err)
	d.step("starting Postgres")
	if d.program.Home, err = d.TempDir("weir-demo-"); err != nil {
		return nil, err
	}
	// Latency is measured from the commit times.
	d.cluster, err = postgres.Start(ctx, postgres.Options{Settings: map[string]string{"track_commit_timestamp": "on"}})
	if err != nil {
		return nil, err
	}
	d.Defer(d.cluster.Stop)
	if err := migrations.Up(ctx, d.URL()); err != nil {
		return nil, err
	}
	if d.pool, err = connect.Open(ctx, d.URL(), 8, nil); err != nil {
		return nil, err
	}
	d.DeferFunc(d.pool.Close)
	d.metering = &metering{pool: d.pool, now: time.Now(), byCustomer: map[string]float64{}}
	if d.webhooks, err = process.FreeAddress(); err != nil {
		return nil, err
	}
	if err := d.serveStripe(); err != nil {
		return nil, err
	}
	if d.program.Listen, err = process.FreeAddress(); err != nil {
		return nil, err
	}
	d.program.Config = filepath.Join(d.program.Home, "weir.yaml")
	if err := os.WriteFile(d.program.Config, []byte(d.yaml()), 0o600); err != nil {
		return nil, err
	}
	if err := os.WriteFile(d.passwords(), []byte(d.cluster.PasswordLine()), 0o600); err != nil {
		return nil, err
	}
	records, err := sample.Usage(time.Now())
	if err != nil {
		return nil, err
	}
	return d, d.producer.read(records)
}

// Options are the options of Start.
type Options struct {
	// Program is weir's executable, which runs the relay.
	Program string
	// Log receives the logs of the relay and the set-up.
	Log io.Writer
	// Progress, if set, is called a few times a second.
	Progress func(Progress)
	// Rate is how many records are enqueued a second. Defaults to 500.
	Rate int
	// Deadline limits Run, in case it hangs. Defaults to 10 minutes.
	Deadline time.Duration
}

// Progress is how far a demo is.
type Progress struct {
	Step     string // what is happening, in a few words
	Total    int    // records of the example
	Enqueued int
	Billed   int // by the sandbox's count
}

// The sandbox's secrets are valid nowhere else.
const (
	secretKey     = "sk_test_weir"
	webhookSecret = "whsec_demo"
)

// Demo is a demo that has been set up. Close stops everything that Start and Run started, and removes its files.
type Demo struct {
	script.Cleanup
	options  Options
	program  process.Options // how weir runs
	cluster  *postgres.Cluster
	pool     *connect.Pool
	stripe   *sandbox.Sandbox
	seller   localhttp.Stripe  // calls the sandbox
	server   *localhttp.Server // serves it
	webhooks string            // of the relay, for Stripe's error reports
	meters   []string
	relay    *process.Relay
	metering *metering
	producer producer
	hook     hook
	before   int // items that were billed before the producer began
}

// yaml returns the relay's configuration. Retries, windows and comparisons come sooner than by default, so that the demo is
// short. The killed relay's items are taken over as with any settings.
func (d *Demo) yaml() string {
	return fmt.Sprintf(`# A lane to the sandbox, with short pauses.
database:
  url: %s
policy:
  backoff_base: 200ms
  backoff_max: 5s
usage:
  meters:
    %s: {grace: 200ms}
    %[9]s: {every: 1s}
reconcile:
  grace: 1s
http:
  listen: %[3]s
  webhooks: %s
lanes:
  stripe:
    type: stripe
    stripe:
      key: %s
      webhook_secret: %s
      url: %s
      rate: -1
      timeout: 2s
  %[8]s:
    type: webhook
    webhook: {url: "%[7]s/%[8]s", networks: [127.0.0.1/32], timeout: 2s}
`, d.URL(), usageMeter, d.program.Listen, d.webhooks, secretKey, webhookSecret, d.Stripe(), limitLane, promptMeter)
}

// serveStripe starts the sandbox, and the application's webhook beside it. The sandbox loses one response in a hundred, and
// fails as many requests.
func (d *Demo) serveStripe() error {
	var meters []sandbox.Meter
	d.meters = sample.Meters()
	for _, name := range append(d.meters, usageMeter, promptMeter) {
		meters = append(meters, sandbox.Meter{EventName: name})
	}
	d.stripe = sandbox.New(sandbox.Config{
		Keys:     []sandbox.Key{{Secret: secretKey}},
		Meters:   meters,
		Webhooks: []sandbox.Webhook{{URL: "http://" + d.webhooks + "/webhooks/stripe/stripe", Secret: webhookSecret}},
		// A day ago, for the subscriptions. Only a request finalizes their invoices.
		Start:     d.metering.subscribedAt(),
		Invoicing: sandbox.Invoicing{Grace: -1, Readings: sandbox.Readings{QuantityDecimal: true}},
	})
	d.seller = localhttp.Stripe{Handler: d.stripe.Handler(), Key: secretKey}
	routes := http.NewServeMux()
	routes.Handle("/", d.stripe.Handler())
	routes.Handle("POST /"+limitLane, &d.hook)
	d.server = localhttp.Serve(routes)
	d.DeferFunc(d.server.Close)
	d.DeferFunc(d.stripe.Close)
	if err := d.subscribe(); err != nil {
		return fmt.Errorf("create subscriptions: %w", err)
	}
	for _, rule := range []fault.Rule{
		{Name: lostAnswers, Match: fault.Match{Probability: 0.01}, Action: fault.Action{Kind: fault.Reset, When: fault.After}},
		{Name: failures, Match: fault.Match{Probability: 0.01}, Action: fault.Action{Kind: fault.Status, Status: http.StatusServiceUnavailable}},
	} {
		if _, err := d.stripe.AddFault(rule); err != nil {
			return err
		}
	}
	return nil
}

// The sandbox's faults, by name.
const (
	lostAnswers = "response lost after the event was accepted"
	failures    = "request failed with 503"
)

// URL returns the private cluster's connection string.
func (d *Demo) URL() string { return d.cluster.URL("postgres") }

// Psql returns the beginning of a psql command for the private cluster. The password is in a file, since everybody on
// the machine can read arguments.
func (d *Demo) Psql() string {
	return fmt.Sprintf("PGPASSFILE=%s psql -h 127.0.0.1 -p %d -U postgres", sanitize.Argument(d.passwords()), d.cluster.Port())
}

func (d *Demo) passwords() string { return filepath.Join(d.program.Home, "pgpass") }

// Stripe returns the base URL of the sandbox.
func (d *Demo) Stripe() string { return d.server.URL }

// Listen returns the base URL of the relay's metrics and status.
func (d *Demo) Listen() string { return "http://" + d.program.Listen }

// Config returns the path of the relay's configuration file.
func (d *Demo) Config() string { return d.program.Config }

func (d *Demo) step(what string) {
	p := Progress{Step: what, Total: len(d.producer.items), Enqueued: int(d.producer.enqueued.Load())}
	if p.Enqueued > 0 {
		p.Billed = d.billed()
	}
	d.options.Progress(p)
}

// billed returns how many of the producer's items are billed.
func (d *Demo) billed() int { return d.stripe.Totals().Billed - d.before }
