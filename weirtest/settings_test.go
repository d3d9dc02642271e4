package weirtest_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/weirtest"
)

const enqueueTokens = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
VALUES ('acme', 'request:1', 'test', jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', '1700', 'timestamp', now()))`

// The relay's own file works, although weirtest has no client for its brokers, and their secrets aren't on this machine.
func TestLanesToBrokersDoNoHarm(t *testing.T) {
	t.Parallel()
	w := weirtest.New(t, pgtest.Migrated(t).URL(), configured(t, `
lanes:
  stripe: {}
  orders:
    type: kafka
    order: per_key
    kafka: {brokers: ["127.0.0.1:9"], topic: orders, sasl: plain, user: weir, password_file: /nowhere/kafka}
  audit: {type: nats, nats: {servers: ["nats://127.0.0.1:9"], stream: audit, subject: audit}}
  mail: {type: rabbitmq, rabbitmq: {url: "amqp://127.0.0.1:9", user: weir, password: secret, routing_key: mail}}
  resting: {type: "null", sqs: {queue_url: "http://127.0.0.1:9/123456789012/events"}}
usage:
  meters:
    tokens: {}
    clicks: {lane: orders}
`))
	exec(t, w.URL, enqueueTokens)
	exec(t, w.URL, `SELECT weir.enqueue('acme', 'order:1', 'test', '1', '{}', exporter => 'orders')`)
	exec(t, w.URL, `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('cus_1', 'tokens', 34), ('cus_1', 'clicks', 2)`)
	w.AssertBilled("cus_1", "tokens", 1734)
}

func TestWithoutASettingsFile(t *testing.T) {
	t.Parallel()
	f := &failing{TB: t}
	w := weirtest.New(f, pgtest.Migrated(t).URL(), "")
	exec(t, w.URL, enqueueTokens)
	if w.AssertBilled("cus_1", "tokens", 1700); f.failures != 0 {
		t.Errorf("an outbox row: got %d failures", f.failures)
	}
	exec(t, w.URL, `SELECT weir.record_usage('cus_1', 'tokens', 34)`)
	if w.Billed("cus_1", "tokens"); f.failures != 1 {
		t.Errorf("raw usage needs its meter: got %d failures", f.failures)
	}
}
