package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/faults"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Config describes the Stripe that a Sandbox imitates. The zero value is usable: no meters, all customers cus_*, the
// keys sk_test_weir and sk_live_weir, no rate limits, and otherwise the behaviour that Stripe documents.
type Config struct {
	// Keys are the valid API keys. Defaults to sk_test_weir and sk_live_weir, both of account acct_weir.
	Keys []Key

	// Meters exist from the start, in every account and mode unless the meter names one.
	Meters []Meter

	// Customers exist from the start, in every account and mode unless the customer names one.
	Customers []Customer

	// Subscribed are customers who have had a monthly subscription since a day before the start, in every account and
	// mode. It has a price of one cent a unit for each meter, also for those that are created later.
	Subscribed []string

	// AnyCustomer is a pattern, such as "cus_*". Customers whose id matches it exist too. Defaults to "cus_*" if
	// Customers is empty, else to none. An id that begins with cus_weirMissing never matches: weir test stripe needs a
	// customer that doesn't exist.
	AnyCustomer string

	// Connected lists the accounts that a Stripe-Account header may name. Empty allows every acct_*.
	Connected []string

	// UniquenessWindow is how long an identifier stays taken after its event was accepted. Stripe promises "at least 24
	// hours". Defaults to exactly 24 h.
	UniquenessWindow time.Duration

	// IdempotencyWindow is how long the response for an Idempotency-Key is replayed. Defaults to 24 h; a negative one
	// ignores the keys.
	IdempotencyWindow time.Duration

	// ProcessingDelay is how long after its acceptance an event appears in summaries and on invoices. Stripe
	// takes about a minute. Defaults to 0.
	ProcessingDelay time.Duration

	// ReportInterval is how long an error report collects later refusals. Defaults to 10 s.
	ReportInterval time.Duration

	// ReportSamples is how many failing events an error report names for each code. Defaults to 5.
	ReportSamples int

	// Limits are the calls a second. The zero value limits nothing; see StripeLimits.
	Limits Limits

	// Concurrency is the response to a second call for the same customer and meter while one is in flight.
	// Defaults to ConcurrencyAllowed.
	Concurrency Concurrency

	// ResponseTime is how long a response follows its call's effect, by the wall clock. The call stays in flight for so
	// long, even if its client has gone. Refusals for a key or a limit come at once. Defaults to 0.
	ResponseTime time.Duration

	// Behaviour decides what Stripe doesn't document.
	Behaviour Behaviour

	// Invoicing decides when invoices are made, and what Stripe doesn't document about them.
	Invoicing Invoicing

	// Faults are rules that apply from the start.
	Faults []fault.Rule

	// Seed makes Match.Probability repeatable. Defaults to 1.
	Seed uint64

	// Webhooks receive signed thin events.
	Webhooks []Webhook

	// Start is the sandbox's initial time. Defaults to the wall clock's.
	Start time.Time

	// Clock takes the place of the wall clock, for a test that shares its time with other programs or stops it.
	Clock func() time.Time

	// Logger gets what no client can see, such as an undelivered webhook event. Defaults to none.
	Logger *slog.Logger
}

// Webhook is an event destination with thin payloads.
type Webhook struct {
	URL string `json:"url"`
	// Secret signs the payload (Stripe-Signature), as in whsec_….
	Secret string `json:"secret"`
}

// Validate returns everything that is wrong with the configuration.
func (c Config) Validate() error {
	var errs []error
	for _, k := range c.Keys {
		if err := k.validate(); err != nil {
			errs = append(errs, fmt.Errorf("key %q: %w", redact(k.Secret), err))
		}
	}
	taken := map[[3]string]bool{}
	for _, m := range c.Meters {
		if err := m.Validate(); err != nil {
			errs = append(errs, fmt.Errorf("meter %q: %w", m.EventName, err))
		}
		name := [3]string{m.Account, string(m.Mode), m.EventName}
		if m.Status != StatusInactive && taken[name] {
			errs = append(errs, fmt.Errorf("meter %q: two active meters have this event name; rename one or make it inactive", m.EventName))
		}
		taken[name] = taken[name] || m.Status != StatusInactive
	}
	if slices.Contains(c.Subscribed, "") {
		errs = append(errs, errors.New("a subscribed customer needs an id"))
	}
	if c.ResponseTime < 0 {
		errs = append(errs, fmt.Errorf("response time: got %v, need 0 or more", c.ResponseTime))
	}
	for _, r := range c.Faults {
		if err := r.Validate(); err != nil {
			errs = append(errs, fmt.Errorf("fault %q: %w", r.Name, err))
		}
	}
	for _, h := range c.Webhooks {
		if !strings.HasPrefix(h.URL, "http://") && !strings.HasPrefix(h.URL, "https://") {
			errs = append(errs, fmt.Errorf("webhook %q: need an http or https URL", h.URL))
		}
	}
	return errors.Join(append(errs, c.Concurrency.validate(), c.Behaviour.Validate(), c.Invoicing.Validate())...)
}

func (c Config) withDefaults() Config {
	if len(c.Keys) == 0 {
		c.Keys = []Key{{Secret: "sk_test_weir"}, {Secret: "sk_live_weir"}}
	}
	if len(c.Customers) == 0 && c.AnyCustomer == "" {
		c.AnyCustomer = "cus_*"
	}
	c.Subscribed = slices.Compact(slices.Sorted(slices.Values(c.Subscribed)))
	var subscribers []Customer
	for _, id := range c.Subscribed {
		subscribers = append(subscribers, Customer{ID: id})
	}
	c.Customers = slices.Concat(subscribers, c.Customers)
	c.UniquenessWindow = cmp.Or(c.UniquenessWindow, 24*time.Hour)
	c.IdempotencyWindow = cmp.Or(c.IdempotencyWindow, 24*time.Hour)
	c.ReportInterval = cmp.Or(c.ReportInterval, 10*time.Second)
	c.ReportSamples = cmp.Or(c.ReportSamples, 5)
	c.Seed = cmp.Or(c.Seed, 1)
	if c.Clock == nil {
		c.Clock = time.Now
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Behaviour = c.Behaviour.WithDefaults()
	return c
}

// impliesCustomer reports whether a customer exists by AnyCustomer.
func (c *Config) impliesCustomer(id string) bool {
	return c.AnyCustomer != "" && faults.Matches(c.AnyCustomer, id) && !strings.HasPrefix(id, "cus_weirMissing")
}

// Seed adds meters and customers to the accounts and modes that they name. They default to DefaultAccount and both
// modes. A meter replaces an existing one with the same id.
func (s *Sandbox) Seed(seed Seed) error {
	for _, m := range seed.Meters {
		if err := m.Validate(); err != nil {
			return fmt.Errorf("meter %q: %w", m.EventName, err)
		}
	}
	for _, c := range seed.Customers {
		if c.ID == "" {
			return fmt.Errorf("customer %q: need an id", c.Name)
		}
	}
	now := s.Now()
	for _, live := range []bool{false, true} {
		in := func(account string) *account {
			return s.account(metering.Scope{Account: cmp.Or(account, DefaultAccount), Live: live})
		}
		for _, m := range seed.Meters {
			if !m.Mode.Includes(live) {
				continue
			}
			if _, rival := in(m.Account).AddMeter(m, now); rival != "" {
				return fmt.Errorf("meter %q: %s is already active with this event name: use its id to replace it, or deactivate it", m.EventName, rival)
			}
			in(m.Account).catchUp(now)
		}
		for _, c := range seed.Customers {
			if c.Mode.Includes(live) {
				in(c.Account).AddCustomer(c, now)
			}
		}
	}
	return nil
}
