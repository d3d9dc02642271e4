package account

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// Check checks whether Stripe accepts the key, whose key it is, and how the meters are configured. It returns an error
// if it can't reach Stripe; a refused key is an Issue.
func (a *Account) Check(ctx context.Context) ([]Issue, error) {
	observed, call := api.Observe(ctx)
	meters, issues, err := a.inspect(observed)
	switch {
	case err != nil:
	case meters != nil:
		issues = append(issues, a.checkWriting(ctx)...)
	case call.Status == http.StatusForbidden && len(issues) == 1 && a.checkWriting(ctx) == nil:
		issues[0].Severity, issues[0].Code = Warning, "meters_unreadable"
		issues[0].Detail = "the key may send events, but not read meters, so their formulas aren't checked: " + issues[0].Detail
	}
	return issues, err
}

// trySending sends an event that Stripe must refuse, and returns the refusal.
func (a *Account) trySending(ctx context.Context) error {
	ctx, cancel := a.api.Bound(ctx)
	defer cancel()
	return api.ReadError("try to send", a.api.SendNothing(ctx))
}

// Halt returns the problem of the account for which no event may be sent, as of the latest inspection, or nil.
func (a *Account) Halt() *payload.Problem {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.halt
}

// Probe returns nil if Stripe would take events now. It bills nothing, and uses none of the reads that Stripe limits.
func (a *Account) Probe(ctx context.Context) error {
	if halt := a.Halt(); halt != nil {
		return errors.New(halt.Detail)
	}
	err := a.trySending(ctx)
	if api.Refused(err, http.StatusBadRequest) {
		return nil
	}
	return err
}

// checkWriting checks whether the key may send meter events: a restricted key may be able only to read.
func (a *Account) checkWriting(ctx context.Context) []Issue {
	refused, ok := errors.AsType[*api.RefusedError](a.trySending(ctx))
	if !ok || !refused.Credentials() {
		return nil
	}
	return []Issue{{
		Error, "credentials_refused", "", fmt.Sprintf("the key may read meters, but not send events: Stripe returns HTTP %d: %s", refused.Status, refused.Detail),
		"give the key permission to write billing meter events",
	}}
}

// Severity says how bad an Issue is.
type Severity string

// The severities.
const (
	Error   Severity = "error"   // items fail, or are billed wrongly
	Warning Severity = "warning" // may be intended
)

// Issue is a problem that Check found.
type Issue struct {
	Severity Severity
	Code     string // credentials_refused, account_mismatch, meter_inactive, …
	Meter    string // event_name; "" if the issue is the account's
	Detail   string // what is wrong
	Hint     string // what to do
}

func (i Issue) String() string {
	subject := ""
	if i.Meter != "" {
		subject = fmt.Sprintf(" meter %q:", i.Meter)
	}
	return fmt.Sprintf("%s: %s:%s %s: %s", i.Severity, i.Code, subject, i.Detail, i.Hint)
}

// inspect is Check, and returns the meters too; nil if the key may not read them.
func (a *Account) inspect(ctx context.Context) ([]Meter, []Issue, error) {
	meters, err := a.Meters(ctx)
	if refused, ok := errors.AsType[*api.RefusedError](err); ok && refused.Credentials() {
		return nil, []Issue{{
			Error, "credentials_refused", "", fmt.Sprintf("Stripe returns HTTP %d: %s", refused.Status, refused.Detail),
			"use a key of this account that may read billing meters and write billing meter events",
		}}, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("check: %w", err)
	}
	issues, err := a.checkAccount(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("check: %w", err)
	}
	issues = append(issues, a.checkMeters(meters)...)
	if refusal := a.config.Stream(ctx); refusal != "" {
		issues = append(issues, Issue{
			Error, "stream_refused", "", "Stripe refuses to open a session of the meter event stream: " + refusal,
			"switch the stream off, or use a key and a mode that may use it",
		})
	}
	return meters, issues, nil
}

// checkAccount compares the configured account with the key's own. A platform needs no check: its key reaches the
// account or is refused.
func (a *Account) checkAccount(ctx context.Context) ([]Issue, error) {
	if a.config.Connect || a.config.Account == "" {
		return nil, nil
	}
	own, err := a.ownerOfKey(ctx)
	var refused *api.RefusedError
	switch {
	case errors.As(err, &refused):
		return []Issue{{
			Warning, "account_unknown", "",
			fmt.Sprintf("Stripe doesn't say whose key this is (HTTP %d), so weir can't check that it belongs to the account %s",
				refused.Status, a.config.Account),
			"give the key read access to the account, or compare by hand",
		}}, nil
	case err != nil:
		return nil, err
	case own != a.config.Account:
		return []Issue{{
			Error, "account_mismatch", "", fmt.Sprintf("the key belongs to %s, and %s is configured", own, a.config.Account),
			"use the key of the configured account, or set connect if that is a connected account of the key's account",
		}}, nil
	}
	a.own.Store(&own)
	return nil, nil
}

// checkMeters checks all active meters, and whether the configured ones are active. An event name may have inactive
// meters besides its active one.
func (a *Account) checkMeters(meters []Meter) []Issue {
	if len(meters) == 0 {
		return []Issue{{
			Error, "no_meters", "", "the account has no meters in mode " + string(a.config.Mode),
			"create one in the dashboard, or use a key of the account that has them" + a.creatable(""),
		}}
	}
	var issues []Issue
	active, known := map[string]bool{}, map[string]bool{}
	for _, m := range meters {
		known[m.Event] = true
		if m.Active {
			active[m.Event] = true
			issues = slices.Concat(issues, a.checkMeter(m), a.checkUsage(m), a.checkCounting(m))
		}
	}
	for name := range sorted.Map(a.config.Used) {
		switch {
		case active[name]:
		case known[name]:
			issues = append(issues, Issue{
				Error, "meter_inactive", name, "it is deactivated and takes no events", "reactivate it",
			})
		default:
			issues = append(issues, Issue{
				Error, "meter_unknown", name, "the account has no meter with this event_name", "create it, or correct the name" + a.creatable(name),
			})
		}
	}
	slices.SortStableFunc(issues, func(a, b Issue) int { return cmp.Compare(a.Meter, b.Meter) })
	return issues
}

// creatable returns a hint if weir can create the meter, or for "" any meter.
func (a *Account) creatable(event string) string {
	if a.Needs(event) != "" || event == "" && len(a.config.Usage) > 0 {
		return "; weir usage meters --apply creates the meters of usage.meters"
	}
	return ""
}

// checkMeter checks an active meter.
func (a *Account) checkMeter(m Meter) []Issue {
	var issues []Issue
	add := func(s Severity, code, detail, hint string) {
		issues = append(issues, Issue{s, code, m.Event, detail, hint})
	}
	keys, configured := a.config.Used[m.Event]
	severity := Warning // perhaps nobody uses it
	if configured {
		severity = Error
	}
	if m.Live != (a.config.Mode == payload.Live) {
		add(Error, "livemode_mismatch", fmt.Sprintf("it has livemode %t, and the key is for mode %s", m.Live, a.config.Mode),
			"check the lane's setting stripe.url, which doesn't seem to point to Stripe")
	}
	if has, sent := m.keys(), keys.WithDefaults(); has != sent {
		add(severity, "meter_keys", fmt.Sprintf("it reads the customer and the value from the payload keys %q and %q, "+
			"but weir sends them as %q and %q",
			has.CustomerKey, has.ValueKey, sent.CustomerKey, sent.ValueKey),
			"configure weir to send the payload keys that the meter reads")
	}
	if m.Window != "" && a.Needs(m.Event) == "" { // otherwise checkUsage reports it
		add(severity, "meter_preaggregated", fmt.Sprintf("it counts only the latest event of each %s, "+
			"so the other events aren't billed", m.Window),
			"use a meter without event_time_window, since weir's events must be added up")
	}
	return issues
}
