package rabbitmq_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/risk/risktest"
	"github.com/weir-relay/weir/exporter/rabbitmq"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/rabbit"
	"github.com/weir-relay/weir/machine"
)

// finds checks a lane, once the server reports the policies of its queues.
func finds(t *testing.T, s *rabbitmq.Settings, want ...string) {
	t.Helper()
	var found []exporter.Finding
	pgtest.Eventually(t, 2*time.Minute, func() bool {
		found = connect(t, s).(exporter.Broker).Check(t.Context())
		return !strings.Contains(fmt.Sprint(found), "the policies of queue")
	})
	risktest.Expect(t, found, want...)
}

func managed(n *rabbit.Node, exchange, key string) *rabbitmq.Settings {
	s := settings(n.Address, exchange)
	s.ManagementURL, s.RoutingKey = n.Management, key
	return s
}

const single = "warn fewer than 3 replicas"

// Each queue that loses messages is named, whether by its arguments or by a policy.
func losses(t *testing.T, n *rabbit.Node) {
	n.Put(t, "policies/%2F/short", `{"pattern": "^by-policy$", "apply-to": "queues", "definition": {"max-length": 5}}`)
	n.Bind(t, "dead", amqp.ExchangeFanout, "")
	lost := []string{"warn reach no other queue", "fail drops its oldest messages"}
	cases := map[string]struct {
		arguments amqp.Table
		want      []string
	}{
		"refuses":   {amqp.Table{"x-max-length": 5, "x-overflow": "reject-publish"}, nil},
		"drops":     {amqp.Table{"x-max-length-bytes": 5}, []string{"fail drop-head"}},
		"by-policy": {nil, []string{"fail drop-head"}},
		"buries":    {amqp.Table{"x-max-length": 5, "x-dead-letter-exchange": "dead"}, []string{"warn dead letters (drop-head)"}},
		"circles":   {amqp.Table{"x-max-length": 5, "x-dead-letter-exchange": ""}, lost},
		"nowhere":   {amqp.Table{"x-max-length": 5, "x-dead-letter-exchange": "absent"}, lost},
		"copies":    {amqp.Table{"x-max-length": 5, "x-dead-letter-exchange": "dead", "x-overflow": "reject-publish-dlx"}, []string{"warn each attempt"}},
		"at-once":   {amqp.Table{"x-message-ttl": 0}, []string{"fail drops messages after"}},
		"in-time":   {amqp.Table{"x-message-ttl": 3600_000}, []string{"warn drops messages after 1h"}},
		"expires":   {amqp.Table{"x-expires": 3600_000}, []string{"warn no consumer for a while"}},
		"gives-up":  {amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 3}, []string{"warn more than 3 times"}},
		"stream":    {amqp.Table{"x-queue-type": "stream", "x-max-age": "1h"}, []string{"warn oldest messages"}},
		"transient": {},
		"exclusive": {},
	}
	channel := n.Channel(t)
	for name, c := range cases {
		if _, err := channel.QueueDeclare(name, name != "transient", false, name == "exclusive", false, c.arguments); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range cases {
		if name == "transient" || name == "exclusive" {
			finds(t, managed(n, "", name), "fail is "+name)
		} else {
			finds(t, managed(n, "", name), append([]string{single}, c.want...)...)
		}
	}

	// What weir can't read is never well.
	s := managed(n, "", "{kind}")
	s.Kinds, s.ManagementURL = &[]string{"absent", "exclusive", "drops"}, ""
	finds(t, s, "fail no queue absent", "fail is exclusive", "skip only the management API")
	s.Kinds, s.ManagementURL = &[]string{"drops"}, n.Management+"/elsewhere"
	finds(t, s, "skip GET /api/exchanges/%2F")
}

// The check follows each routing key through the exchanges.
func routes(t *testing.T, n *rabbit.Node) {
	n.Bind(t, "first", amqp.ExchangeTopic, "bill.*.paid")
	n.Bind(t, "second", amqp.ExchangeFanout, "")
	n.Bind(t, "spare", amqp.ExchangeFanout, "")
	if err := n.Channel(t).ExchangeBind("second", "#.voided", "first", false, nil); err != nil {
		t.Fatal(err)
	}
	s := managed(n, "first", "bill.{kind}")
	s.Kinds = &[]string{"invoice.paid", "invoice.voided", "paid"}
	finds(t, s, "warn queue first has", "warn queue second has", "fail for the routing key bill.paid")
	finds(t, managed(n, "first", ""), "warn queue first has", "warn queue second has")
	finds(t, managed(n, "absent", ""), "fail no exchange absent")
	n.Put(t, "policies/%2F/spare", `{"pattern": "^first$", "apply-to": "exchanges", "definition": {"alternate-exchange": "spare"}}`)
	finds(t, managed(n, "first", "other"), "warn alternate exchange spare", "warn queue spare has")
}

// The definitions and the settings on the page work, with a user who may only write.
func page(t *testing.T, n *rabbit.Node) {
	definitions := risktest.Block(t, "rabbitmq.md", "json")
	n.Put(t, "users/weir", `{"password": "guest", "tags": "management"}`)
	n.Import(t, definitions)
	s := managed(n, "billing", "billing.{kind}")
	s.User, s.Kinds = "weir", &[]string{"usage"}
	finds(t, s, single)
	expect(t, connect(t, s), []machine.Item{newItem("")}, accepted)
	s.ManagementURL = ""
	for _, f := range connect(t, s).(exporter.Broker).Check(t.Context()) { // some versions refuse the passive declaration
		if f.Severity != exporter.Unchecked {
			t.Errorf("without management_url: got %+v", f)
		}
		t.Log(f.What)
	}
	s.Exchange = "amq.topic"
	refused := exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unauthorized, Cost: machine.Unsent, Code: "access_refused"}
	expect(t, connect(t, s), []machine.Item{newItem(""), newItem("")}, refused, refused)
}
