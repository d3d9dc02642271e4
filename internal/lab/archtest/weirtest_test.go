package archtest

import "testing"

// A test of a Stripe bill compiles no broker's client, however long the chain of imports is.
func TestWeirtestCompilesNoBroker(t *testing.T) {
	const clients = "github.com/aws/... github.com/twmb/... github.com/nats-io/... github.com/rabbitmq/..."
	for _, p := range packages(t, "-deps", "./weirtest") {
		if matches(clients, p.ImportPath) {
			continue
		}
		for _, imported := range p.Imports {
			if matches(clients, imported) {
				t.Errorf("weirtest needs %s, which imports %s: take brokers as arguments, from internal/app/destinations",
					p.ImportPath, imported)
			}
		}
	}
}
