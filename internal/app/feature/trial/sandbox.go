package trial

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/delivery/action"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// sandboxCommand returns weir sandbox, which runs a Stripe and a Metronome for tests.
func sandboxCommand() *kit.Command {
	var o sandboxOptions
	c := &kit.Command{
		Use:   "sandbox",
		Short: "Run a sandbox for Stripe and Metronome",
		Long: `Run a sandbox for Stripe's meters on this machine. It recognises repeated events, keeps a ledger
of what was billed, and fails on demand. Set WEIR_STRIPE_URL to make a lane use it.

GET /_sandbox/summary and /_sandbox/ledger show what it has received. The ledger also says whether
an event came as a single call, or on Stripe's meter event stream. When the sandbox stops, it prints
totals.

To inject a fault, POST the JSON of --fault to /_sandbox/faults. For an outage, POST {"down": true}
to /_sandbox/down. To move the sandbox's clock, POST {"advance": "1h"} to /_sandbox/clock.

--subscribe gives a customer a monthly subscription that began yesterday, with a price for every
meter. Create other subscriptions with a Stripe SDK. POST /_sandbox/close ends the billing period
and finalizes its invoices.
docs/destinations/stripe.md says what the sandbox imitates, and what it refuses.

The same address imitates Metronome for the token ` + metronome.Token + `, with the same clock, but
without faults. Each --meter is a billable metric there. GET /_sandbox/metronome lists its events.`,
		Example: `  weir sandbox --meter api_calls --meter tokens:last --subscribe cus_1
  weir sandbox --meter tokens --limits --response-time 200ms
  weir sandbox --fault '{"match":{"every":10},"action":{"kind":"reset","when":"after"}}'`,
		On:  kit.NoDatabase,
		Run: o.run,
	}
	c.StringVar(&o.listen, "listen", "127.0.0.1:12111", "`address` to listen on")
	c.StringArrayVar(&o.keys, "key", nil, "API `key` to accept; repeatable (default: sk_test_weir and sk_live_weir)")
	c.StringArrayVar(&o.meters, "meter", nil, "meter to create, as `event_name` or event_name:formula; repeatable")
	c.StringArrayVar(&o.aliases, "customer", nil, "customer to create in Metronome, by its ingest `alias`; repeatable")
	c.StringSliceVar(&o.Subscribed, "subscribe", nil,
		"`customers` to subscribe to each --meter, or without that flag to each meter in usage.meters")
	c.StringArrayVar(&o.faults, "fault", nil, "fault to inject, as `JSON`; repeatable")
	c.StringVar(&o.faultFile, "faults", "", "`file` with a JSON list of faults to inject")
	c.BoolVar(&o.limits, "limits", false, "enforce Stripe's rate limits, and allow only one call at a time for each "+
		"customer and meter")
	c.DurationVar(&o.ResponseTime, "response-time", 0, "how long Stripe takes to respond; the call counts as in flight meanwhile")
	c.StringVar((*string)(&o.Concurrency), "concurrency", "", "`response` to concurrent requests for one customer and meter: 429, 409 or lock_timeout (default: 429 with --limits, or else accept them)")
	c.BoolVar(&o.Behaviour.SeparateRoutes, "separate-routes", false, "let single calls and the stream each recognise only their own repeated identifiers")
	c.DurationVar(&o.UniquenessWindow, "dedup-interval", 24*time.Hour, "how long to recognise repeated identifiers")
	c.DurationVar(&o.ProcessingDelay, "processing-delay", 0, "how long until an event is in sums and on invoices")
	c.DurationVar(&o.Invoicing.DraftDelay, "draft-delay", 0, "how long after a period its invoice is created")
	c.DurationVar(&o.Invoicing.Grace, "invoice-grace", time.Hour, "how long an invoice stays a draft; negative: until a request finalizes it")
	c.DurationVar(&o.Invoicing.EventDelay, "event-delay", 0, "longest time until /v1/events lists an event")
	c.StringVar(&o.readings, "invoice-readings", "", "switches that choose how invoices behave where Stripe's "+
		"documentation doesn't say, as `JSON`")
	c.Uint64Var(&o.Seed, "seed", 1, "seed for random faults")
	return c
}

type sandboxOptions struct {
	sandbox.Config
	listen    string
	keys      []string
	meters    []string
	aliases   []string
	faults    []string
	faultFile string
	limits    bool
	readings  string
}

// complete adds the flags that need parsing to the Config, and checks it.
func (o *sandboxOptions) complete() error {
	if o.ProcessingDelay < 0 || o.Invoicing.Grace == 0 {
		return action.Inputf("--processing-delay can't be negative, and --invoice-grace can't be 0: use 1s for the shortest grace")
	}
	if o.readings != "" {
		if err := strict.Unmarshal([]byte(o.readings), &o.Invoicing.Readings); err != nil {
			return action.Inputf("--invoice-readings %s: %v", o.readings, err)
		}
	}
	for _, k := range o.keys {
		o.Keys = append(o.Keys, sandbox.Key{Secret: k})
	}
	for _, m := range o.meters {
		name, formula, _ := strings.Cut(m, ":")
		o.Meters = append(o.Meters, sandbox.Meter{EventName: name, Formula: formula})
	}
	if o.limits {
		o.Limits = sandbox.StripeLimits()
		o.Concurrency = cmp.Or(o.Concurrency, sandbox.ConcurrencyRateLimited)
	}
	for _, text := range o.faults {
		var rule fault.Rule
		if err := strict.Unmarshal([]byte(text), &rule); err != nil {
			return action.Inputf("--fault %s: %v", text, err)
		}
		o.Faults = append(o.Faults, rule)
	}
	if o.faultFile != "" {
		text, err := os.ReadFile(o.faultFile)
		if err == nil {
			text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text)
		}
		if err != nil {
			return action.Inputf("--faults: %v", err)
		}
		var rules []fault.Rule
		if err := strict.Unmarshal(text, &rules); err != nil {
			return action.Inputf("--faults %s: %v", o.faultFile, err)
		}
		o.Faults = append(o.Faults, rules...)
	}
	if err := o.Validate(); err != nil {
		return action.Inputf("%w", err)
	}
	return nil
}

// configuredMeters returns the provider's meters that usage.meters need.
func configuredMeters(settings *config.Config) (meters []sandbox.Meter) {
	for name, m := range sorted.Map(settings.Usage.Meters) {
		meter := sandbox.Meter{EventName: settings.Event(name)}
		if m.Aggregate == "last" {
			meter.Formula = sandbox.FormulaLast
		}
		if !slices.ContainsFunc(meters, func(other sandbox.Meter) bool { return other.EventName == meter.EventName }) {
			meters = append(meters, meter)
		}
	}
	return meters
}

func (o *sandboxOptions) run(ctx context.Context, a *kit.App) error {
	if err := o.complete(); err != nil {
		return err
	}
	settings, err := a.Load()
	if err != nil {
		return err
	}
	if len(o.Subscribed) > 0 && len(o.Meters) == 0 {
		o.Meters = configuredMeters(settings)
	}
	o.Logger = a.Logger(settings)
	listener, err := net.Listen("tcp", o.listen)
	if err != nil {
		return fmt.Errorf("sandbox: %w: choose another address with --listen", err)
	}
	key := "sk_test_weir"
	if len(o.keys) > 0 {
		key = sanitize.Argument(o.keys[0])
	}
	fmt.Fprintf(a.Stderr, `The Stripe sandbox listens on http://%s. To make weir use it:

  export WEIR_STRIPE_URL=http://%[1]s WEIR_STRIPE_KEY=%s
  weir run

To see what it has received:

  curl http://%[1]s/_sandbox/summary

For a Metronome lane, use the same url and the token %[3]s.
`, listener.Addr(), key, metronome.Token)
	if len(o.Subscribed) > 0 {
		a.Stderr.Say("To end the period and get its invoices: curl -X POST http://%s/_sandbox/close", listener.Addr())
	} else if len(o.Meters) == 0 {
		a.Stderr.Say("It has no meters, so it refuses every event: add some with --meter event_name.")
	}
	s := sandbox.New(o.Config)
	if err := serveSandboxes(ctx, listener, s, metronomeBeside(s, o.Config, o.aliases)); err != nil {
		return err
	}
	totals := s.Totals()
	w := a.Result(totals)
	w.Say("%d events billed, %d of them twice; %d accepted but refused later; %d identifiers in %d requests",
		totals.Billed, totals.BilledAgain, totals.Rejected, totals.Identifiers, totals.Received)
	return nil
}
