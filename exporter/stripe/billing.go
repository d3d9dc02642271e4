package stripe

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/core/sums"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
)

var _ interface {
	exporter.Billing
	exporter.Credentialed
	reconcile.Source
	sums.Source
} = (*Exporter)(nil)

var _ interface {
	exporter.Billing
	exporter.Credentialed
	reconcile.Source
	sums.Source
} = (*Stream)(nil)

// Remembers implements exporter.Billing.
func (*Exporter) Remembers() time.Duration { return payload.Remembered }

// Sums implements reconcile.Source.
func (e *Exporter) Sums() reconcile.Records { return e.records }

// Clearer lets a relay clear old items by Stripe's sums.
func (e *Exporter) Clearer(lane sums.Lane) (sums.Clearer, error) {
	return reconcile.Config{Records: e.records}.Clearer(lane)
}

// Clearer lets a relay clear old items by Stripe's sums.
func (s *Stream) Clearer(lane sums.Lane) (sums.Clearer, error) { return s.e.Clearer(lane) }

// Remembers implements exporter.Billing.
func (s *Stream) Remembers() time.Duration { return s.e.Remembers() }

// Sums implements reconcile.Source.
func (s *Stream) Sums() reconcile.Records { return s.e.Sums() }

// Fingerprint implements exporter.Credentialed. A key is long and random, so a part of its hash tells nothing.
func (e *Exporter) Fingerprint() string {
	return fmt.Sprintf("%.6x", sha256.Sum256([]byte("weir\x00"+string(e.cfg.Key))))
}

// Fingerprint implements exporter.Credentialed.
func (s *Stream) Fingerprint() string { return s.e.Fingerprint() }
