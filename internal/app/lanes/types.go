package lanes

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/exporter/null"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/webhook"
	"github.com/weir-relay/weir/internal/app/config"
)

// Types returns the types of lanes that need no broker's client, with the given brokers among them in the order of the
// reference. Package destinations has those of the program.
func Types(brokers ...exporter.Type) []exporter.Type {
	byHTTP := []exporter.Type{stripe.Type(), metronome.Type(), webhook.Type()}
	return slices.Concat(byHTTP, brokers, []exporter.Type{null.Type()})
}

// UnreadBrokers returns the program's brokers by name only, for code that reads a relay's settings and sends nothing.
func UnreadBrokers() []exporter.Type { return config.Unread("kafka", "nats", "rabbitmq", "sqs") }

// OpenBilling returns the connection of a lane that bills. It asks the provider nothing yet.
func OpenBilling(c *config.Config, lane string, log *slog.Logger, with Running) (Billing, error) {
	switch s := c.Lanes[lane].Settings.(type) {
	case *stripe.Settings:
		return openStripe(c, lane, s, log, with)
	case *metronome.Settings:
		return openMetronome(c, lane, s, log)
	}
	return Billing{}, &SettingsError{Lane: lane, Err: fmt.Errorf("its type is %s, which doesn't bill", c.Lanes[lane].Type)}
}

// RecordsOf returns the records of the provider to which a lane bills.
func RecordsOf(c *config.Config, lane string, log *slog.Logger) (Records, error) {
	b, err := OpenBilling(c, lane, log, Running{})
	return b.Records, err
}

// Misfits returns why a lane's provider would bill its meters of raw usage wrongly.
func Misfits(ctx context.Context, c *config.Config, lane string, log *slog.Logger) ([]string, error) {
	if !c.Bills(lane) {
		return nil, nil
	}
	b, err := OpenBilling(c, lane, log, Running{})
	if err != nil {
		return nil, err
	}
	return b.Misfits(ctx)
}
