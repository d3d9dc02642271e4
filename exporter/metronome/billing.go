package metronome

import (
	"crypto/sha256"
	"fmt"

	"github.com/weir-relay/weir/internal/delivery/metronome/environment"
)

// heldEnvironment is what weir's own program takes from an exporter besides delivery. Embedded under this name, it isn't
// exported.
type heldEnvironment = environment.Held

// Use is a meter of raw usage whose windows a lane sends: its Name in usage.meters, its Aggregate, the Event type, and its
// Dimensions.
type Use = environment.Use

const wrongFormula = environment.WrongFormula

// Fingerprint implements exporter.Credentialed.
func (e *Exporter) Fingerprint() string {
	return fmt.Sprintf("%.6x", sha256.Sum256([]byte("weir\x00"+e.settings.Token.Reveal())))
}
