package lanes

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/kafka"
	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/exporter/nats"
	"github.com/weir-relay/weir/exporter/null"
	"github.com/weir-relay/weir/exporter/rabbitmq"
	"github.com/weir-relay/weir/exporter/sqs"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/webhook"
	"github.com/weir-relay/weir/internal/app/config"
)

// Types returns everything that weir's own lanes can send to, in the order of the reference.
func Types() []exporter.Type {
	return []exporter.Type{
		stripe.Type(),
		metronome.Type(),
		webhook.Type(),
		kafka.Type(),
		nats.Type(),
		rabbitmq.Type(),
		sqs.Type(),
		null.Type(),
	}
}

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
