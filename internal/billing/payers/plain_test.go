package payers_test

import (
	"testing"
	"time"
)

// The rows of weir.customers say nothing but a customer. Only old and new have a subscription.
func TestHandoverInAPlainLane(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.subscribe("old", -5*day, 25*day)
	w.subscribe("new", -5*day, 25*day)
	w.learn()
	w.say(-4*day, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('a', 'old'), ('b', 'typo'), ('c', 'trial')`)
	w.say(-2*day, `UPDATE weir.customers SET customer = 'new' WHERE tenant_key IN ('a', 'b')`)
	w.use("a", "tokens", -3*day, 9000)
	w.use("a", "tokens", -day, 100)
	w.use("b", "tokens", -3*day, 20)
	w.use("c", "tokens", -3*day, 3)
	w.bills("new tokens 100, trial tokens 3") // the rest waits until the subscriptions are read again
	w.subscribe("stranger", -day, 29*day)
	w.reports("")
	w.bills("new tokens 120, old tokens 9000, trial tokens 3")

	w.say(-5*time.Hour, `UPDATE weir.customers SET customer = 'none' WHERE tenant_key = 'a'`)
	w.use("a", "tokens", -4*time.Hour, 7)
	w.learn()
	w.bills("new tokens 120, none tokens 7, old tokens 9000, trial tokens 3")

	w.say(-3*time.Hour, `INSERT INTO weir.customers (tenant_key) VALUES ('free')`)
	w.use("a", "tokens", -2*time.Hour, 500)
	w.reports("payers.unnamed:stranger")
	w.bills("new tokens 120, none tokens 7, old tokens 9000, trial tokens 3")
}

// One tenant is marked as paying, as the manual advises for outbox rows. Other subscribers need no row.
func TestOutboxRowsNameTheirCustomers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.subscribe("busy", -5*day, 25*day)
	w.say(-4*day, `INSERT INTO weir.customers (tenant_key, customer, paying) VALUES ('a', 'marked', true)`)
	w.exec(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
		VALUES ('b', 'request:1', 'test', '{"customer": "busy", "meter": "tokens", "value": "5"}')`)
	w.reports("")

	w.use("a", "tokens", -day, 100) // with raw usage, a subscriber without a tenant may have been forgotten
	w.bills("busy tokens 5, marked tokens 100")
	w.reports("payers.unnamed:busy")
}
