package rabbitmq

import (
	"context"
	"errors"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

func TestResponses(t *testing.T) {
	refused, gone := &amqp.Error{Code: amqp.AccessRefused}, &amqp.Error{Code: amqp.NotFound}
	for _, tt := range []struct {
		response response
		kind     exporter.Kind
		health   exporter.Health
		cost     machine.Cost
		code     string
	}{
		{response{err: errLongKey}, exporter.Quarantined, exporter.NotCalled, machine.Counted, "order_key_too_long"},
		{response{err: errReservedKey}, exporter.Quarantined, exporter.NotCalled, machine.Counted, "order_key_reserved"},
		{response{err: context.Canceled}, exporter.Retry, exporter.NotCalled, machine.Unsent, "cancelled"},
		{response{err: context.DeadlineExceeded}, exporter.Retry, exporter.Unreachable, machine.Unsent, "unreachable"},
		{response{err: errBlocked}, exporter.Retry, exporter.Unreachable, machine.Unsent, "blocked"},
		{response{err: refused}, exporter.Retry, exporter.Unauthorized, machine.Unsent, "access_refused"},
		{response{err: amqp.ErrCredentials}, exporter.Retry, exporter.Unauthorized, machine.Unsent, "access_refused"},
		{response{err: &amqp.Error{Code: amqp.NotAllowed}}, exporter.Retry, exporter.Unauthorized, machine.Unsent, "access_refused"},
		{response{err: gone}, exporter.Retry, exporter.Unreachable, machine.Unsent, "no_exchange"},
		{response{err: amqp.ErrClosed}, exporter.Retry, exporter.Unreachable, machine.Unsent, "unreachable"},
		{response{err: errors.New("new")}, exporter.Retry, exporter.Unreachable, machine.Unsent, "unreachable"},

		{response{sent: true, ack: true}, exporter.Accepted, exporter.Healthy, machine.Counted, ""},
		{response{sent: true, ack: true, own: true}, exporter.Accepted, exporter.Healthy, machine.Counted, ""},
		{response{sent: true, ack: true, returned: true, own: true}, exporter.Quarantined, exporter.Healthy, machine.Counted, "no_route"},
		{response{sent: true, ack: true, returned: true}, exporter.Retry, exporter.Unreachable, machine.Waived, "no_route"},

		{response{sent: true}, exporter.Retry, exporter.Unreachable, machine.Counted, "nack"},
		{response{sent: true, err: context.Canceled}, exporter.Retry, exporter.NotCalled, machine.Counted, "cancelled"},
		{response{sent: true, err: context.DeadlineExceeded}, exporter.Retry, exporter.Unreachable, machine.Counted, "timeout"},
		{response{sent: true, err: refused}, exporter.Retry, exporter.Unreachable, machine.Counted, "closed"},
		{response{sent: true, err: gone}, exporter.Retry, exporter.Unreachable, machine.Counted, "closed"},
		{response{sent: true, err: errors.New("new")}, exporter.Retry, exporter.Unreachable, machine.Counted, "closed"},
	} {
		o := classify(tt.response)
		if o.Kind != tt.kind || o.Health != tt.health || o.Cost != tt.cost || o.Code != tt.code || (o.Detail == "") != (o.Kind == exporter.Accepted) {
			t.Errorf("%+v: got %+v", tt.response, o)
		}
	}
}
