package lanes

import (
	"log/slog"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/maxvalue"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Offline returns what the items of a lane that bills count for. That takes no request, so a lane without credentials
// gets a placeholder for test mode in c. So does one whose credentials are in a file on another machine.
func Offline(c *config.Config, lane string, log *slog.Logger) (ledger.Records, error) {
	c.ForgetMissingSecrets(lane)
	var credentials *exporter.Secret
	switch s := c.Lanes[lane].Settings.(type) {
	case *stripe.Settings:
		credentials = &s.Key
		if !s.Key.IsSet() {
			testLiveFeatures(&s.Mapping)
		}
	case *metronome.Settings:
		credentials = &s.Token
	}
	if credentials != nil && !credentials.IsSet() {
		*credentials = exporter.NewSecret("sk_test_offline")
	}
	return RecordsOf(c, lane, log)
}

// testLiveFeatures lets the features that production reports in live mode only take a test's items.
func testLiveFeatures(m *payload.Mapping) {
	for name, feature := range m.Features {
		if feature.Mode == payload.Live {
			feature.Mode = payload.Test
			m.Features[name] = feature
		}
	}
}

// MaxValues returns the limits that a relay would apply to a lane's items in db.
func MaxValues(c *config.Config, lane string, db machine.DB) maxvalue.Limits {
	return maxValues(c, lane, db)
}
