package stripe

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe/account"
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

// Probe implements exporter.Probed.
func (e *Exporter) Probe(ctx context.Context) error {
	if e.wrongMode.Load() {
		return errors.New("an earlier response came from the wrong mode")
	}
	if err := e.account.Probe(ctx); err != nil {
		return err
	}
	if refusal := e.checkStream(ctx); refusal != "" {
		return errors.New(refusal)
	}
	return nil
}

// Probe implements exporter.Probed.
func (s *Stream) Probe(ctx context.Context) error { return s.e.Probe(ctx) }
