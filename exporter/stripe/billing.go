package stripe

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/internal/delivery/sums"
)

var _ interface {
	exporter.Billing
	exporter.Credentialed
	connection.Holder
	sums.Holder
} = (*Exporter)(nil)

var _ interface {
	exporter.Billing
	exporter.Credentialed
	connection.Holder
	sums.Holder
} = (*Stream)(nil)

// Remembers implements exporter.Billing.
func (*Exporter) Remembers() time.Duration { return payload.Remembered }

// Remembers implements exporter.Billing.
func (s *Stream) Remembers() time.Duration { return s.e.Remembers() }

// Fingerprint implements exporter.Credentialed. An API key is long and random, so a prefix of its hash reveals nothing
// about it.
func (e *Exporter) Fingerprint() string {
	return fmt.Sprintf("%.6x", sha256.Sum256([]byte("weir\x00"+string(e.cfg.Key))))
}

// Fingerprint implements exporter.Credentialed.
func (s *Stream) Fingerprint() string { return s.e.Fingerprint() }
