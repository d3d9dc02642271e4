package stripe

import (
	"context"
	"fmt"
	"net/http"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/verdict"
	"github.com/weir-relay/weir/internal/base/keyaccount"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
)

// Check checks the account for weir doctor, and implements exporter.Checked. It asks Stripe about the key, the account
// and the meters.
func (e *Exporter) Check(ctx context.Context) []exporter.Finding {
	issues, err := e.account.Check(ctx)
	if err != nil {
		return []exporter.Finding{{What: fmt.Sprintf("the request to Stripe failed: %v", err), Fix: "check the network and stripe.url"}}
	}
	if len(issues) == 0 {
		return []exporter.Finding{{Severity: exporter.OK, What: fmt.Sprintf("Stripe accepts the key, which is for %s mode", e.mode)}}
	}
	var found []exporter.Finding
	for _, i := range issues {
		f := exporter.Finding{Severity: exporter.Warning, What: i.Detail, Fix: i.Hint}
		if i.Severity == account.Error {
			f.Severity = exporter.Error
		}
		if i.Meter != "" {
			f.What = "meter " + i.Meter + ": " + f.What
		}
		found = append(found, f)
	}
	return found
}

// Check implements exporter.Checked.
func (s *Stream) Check(ctx context.Context) []exporter.Finding { return s.e.Check(ctx) }

// Probe implements exporter.Probed. It sends an event for a meter that doesn't exist, so nothing is billed.
func (e *Exporter) Probe(ctx context.Context) error {
	if halt := e.halt(); halt != nil {
		return verdict.OfProbe(*pauseLane(halt))
	}
	o, _ := e.classify(e.ask(ctx, request{kind: reporting}, func(ctx context.Context) (ack, error) {
		return ack{ours: true}, e.api.SendNothing(ctx)
	}))
	if err := verdict.OfProbe(o); err != nil {
		return err
	}
	return e.learnOwner(ctx)
}

// Probe implements exporter.Probed. It sends a batch without events, since the stream has a host of its own.
func (s *Stream) Probe(ctx context.Context) error {
	if halt := s.e.halt(); halt != nil {
		return verdict.OfProbe(*pauseLane(halt))
	}
	o, a := s.post(ctx, nil)
	if a != nil && o.Health == exporter.Healthy && !s.takesBatches(a) {
		o.Health = exporter.Unreachable
	}
	if err := verdict.OfProbe(o); err != nil {
		return err
	}
	return s.e.learnOwner(ctx)
}

// learnOwner reads which account the API key belongs to, if a lane is waiting to know that. It returns an error only if
// Stripe fails to answer. A refusal is no error, since a key that may send events may lack the permission to read its
// account.
func (e *Exporter) learnOwner(ctx context.Context) error {
	if !keyaccount.Wanted(ctx) || e.account.Owner() != "" {
		return nil
	}
	a := e.ask(ctx, request{kind: reporting}, func(ctx context.Context) (ack, error) {
		_, err := e.api.V1Accounts.Retrieve(ctx, nil)
		return ack{ours: true}, err
	})
	o, _ := e.classify(a)
	switch {
	case o.Kind == exporter.Accepted:
		// Inspect caches the account's id, and also its meters, which the next items will need.
		_, err := e.account.Inspect(ctx)
		return err
	case a.status/100 == 4 && a.status != http.StatusTooManyRequests:
		return nil
	}
	return verdict.OfProbe(o)
}

// halt returns why the Exporter has stopped sending to the account, or nil if it hasn't.
func (e *Exporter) halt() *payload.Problem {
	if e.wrongMode.Load() {
		return wrongModeProblem()
	}
	return e.account.Halt()
}

func wrongModeProblem() *payload.Problem {
	return payload.Problemf("livemode_mismatch", "weir stopped sending, because Stripe answered in another mode (test or "+
		"live) than the API key's: check stripe.key and stripe.url, then restart weir")
}
