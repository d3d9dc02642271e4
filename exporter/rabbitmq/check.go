package rabbitmq

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/risk"
)

// Stores implements exporter.Broker.
func (*Exporter) Stores() {}

// Check implements exporter.Checked. It logs in, and follows each routing key to its queues. Only the management API shows
// those: over AMQP, the one way to learn a queue's arguments is to declare it, which may create it, and ignores policies.
func (e *Exporter) Check(ctx context.Context) []exporter.Finding {
	s := &e.settings
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	l, err := dial(ctx, s)
	if err != nil {
		return risk.Failed("check the server, and the lane's url, user and password",
			"RabbitMQ takes no items: %v", classify(response{err: err}).Detail)
	}
	defer l.close()
	defer l.until(ctx)()
	var r risk.Report
	const unread = "whether the lane's queues are durable, or drop messages"
	if s.ManagementURL == "" {
		l.look(&r, s)
		r.Skip("set management_url", "%s: only the management API shows that", unread)
	} else if host, err := readHost(ctx, s); err != nil {
		l.look(&r, s)
		r.Skip("correct management_url, and give the lane's RabbitMQ user the tag management", "%s: %s", unread, err)
	} else {
		major, _, _ := strings.Cut(fmt.Sprint(l.connection.Properties["version"]), ".")
		n, err := strconv.Atoi(major)
		host.limitsDeliveries = err != nil || n >= 4
		host.judge(&r, s)
	}
	return r.Or("RabbitMQ responds at %s, and no setting of the lane's queues loses items", l.socket.RemoteAddr())
}

// look reports what AMQP tells: whether the exchange exists, or with the default exchange, each queue.
func (l *link) look(r *risk.Report, s *Settings) {
	ask := func(what string, passive func() error) {
		var err error
		if l.channel.IsClosed() {
			err = l.open()
		}
		if err == nil {
			err = passive()
		}
		switch {
		case hasCode(err, amqp.NotFound):
			r.Fail(fixMissing, "there is no %s", what)
		case hasCode(err, amqp.ResourceLocked):
			r.Fail(fixFleeting, "%s is exclusive: it is deleted with its messages when its consumer leaves", what)
		case err != nil: // RabbitMQ 4.2.6 and 4.3.0 tell only users who may configure it
			r.Skip("set management_url", "whether %s exists: %s", what, err)
		}
	}
	switch {
	case s.Exchange != "":
		ask("exchange "+s.Exchange, func() error {
			return l.channel.ExchangeDeclarePassive(s.Exchange, amqp.ExchangeDirect, true, false, false, false, nil)
		})
	case s.RoutingKey != "":
		for _, name := range s.route().Names() {
			ask("queue "+name, func() error {
				_, err := l.channel.QueueDeclarePassive(name, true, false, false, false, nil)
				return err
			})
		}
	}
}
