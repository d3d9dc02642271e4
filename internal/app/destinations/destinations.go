// Package destinations lists all that the program can send to.
//
// It alone imports the exporters for brokers, whose clients take long to compile. The command line hands them to the
// other packages, so that weirtest needs none of them.
package destinations

import (
	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/kafka"
	"github.com/weir-relay/weir/exporter/nats"
	"github.com/weir-relay/weir/exporter/rabbitmq"
	"github.com/weir-relay/weir/exporter/sqs"
	"github.com/weir-relay/weir/internal/app/lanes"
)

// Types returns weir's own types of lanes, in the order of the reference.
func Types() []exporter.Type {
	return lanes.Types(kafka.Type(), nats.Type(), rabbitmq.Type(), sqs.Type())
}
