package stripe

import (
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe/payload"
	"github.com/weir-relay/weir/reconcile"
)

var (
	_ exporter.Billing = (*Exporter)(nil)
	_ exporter.Billing = (*Stream)(nil)
	_ reconcile.Source = (*Exporter)(nil)
	_ reconcile.Source = (*Stream)(nil)
)

// Remembers implements exporter.Billing.
func (*Exporter) Remembers() time.Duration { return payload.Remembered }

// Sums implements reconcile.Source.
func (e *Exporter) Sums() reconcile.Records { return e.records }

// Remembers implements exporter.Billing.
func (s *Stream) Remembers() time.Duration { return s.e.Remembers() }

// Sums implements reconcile.Source.
func (s *Stream) Sums() reconcile.Records { return s.e.Sums() }
