package lanes

import (
	"log/slog"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Offline returns what the items of a lane that bills count for. That takes no request, so a lane without credentials
// gets a placeholder in c.
func Offline(c *config.Config, lane string, log *slog.Logger) (ledger.Records, error) {
	var credentials *exporter.Secret
	switch s := c.Lanes[lane].Settings.(type) {
	case *stripe.Settings:
		credentials = &s.Key
	case *metronome.Settings:
		credentials = &s.Token
	}
	if credentials != nil && !credentials.IsSet() {
		*credentials = exporter.NewSecret("sk_test_offline")
	}
	return RecordsOf(c, lane, log)
}
