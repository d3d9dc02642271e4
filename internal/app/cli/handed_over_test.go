package cli

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// customersKept is a way to tell weir who pays, for the tenant cus_t.
type customersKept struct{ settings, insert, update string }

var waysToKeepCustomers = map[string]customersKept{
	"a query": {
		settings: `customers_query: "SELECT tenant_key, customer FROM public.accounts", meters: {tokens: {}, seats: {}}`,
		insert:   `INSERT INTO public.accounts VALUES ('cus_t', $1)`,
		update:   `UPDATE public.accounts SET customer = $1`,
	},
	"the table": {
		settings: `meters: {tokens: {customers: table}, seats: {customers: table}}`,
		insert:   `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_t', $1)`,
		update:   `UPDATE weir.customers SET customer = $1`,
	},
	"the table, reloaded": {
		settings: `meters: {tokens: {}, seats: {}}`,
		insert:   `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_t', $1)`,
		update:   `DELETE FROM weir.customers`,
	},
}

// handedOver is a relay that counts, and sends only what is due. The customers old and new pay for tokens.
type handedOver struct {
	*redeployed
	customersKept
}

func inEachWayToKeepCustomers(t *testing.T, test func(*handedOver)) {
	pgtest.Long(t)
	for name, way := range waysToKeepCustomers {
		t.Run(name, func(t *testing.T) {
			h := &handedOver{redeployed: newRedeployed(t), customersKept: way}
			h.subscribe(0, "old", "classic", "tokens")
			h.subscribe(time.Minute, "new", "classic", "tokens")
			h.db.Exec(t, `CREATE TABLE public.accounts (tenant_key text, customer text)`)
			h.deploy(oneLane{"stripe", ownKey, way.settings})
			h.run("migrate", "up").wants(exitOK)
			h.sandbox.SetTime(time.Now())
			test(h)
		})
	}
}

func (h *handedOver) count() { h.run("run", "--once").wants(exitOK) }

// useNow records usage whose window isn't due yet.
func (h *handedOver) useNow(meter string, value int) {
	h.db.Exec(h.t, `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('cus_t', $1, $2)`, meter, value)
}

func (h *handedOver) first(customer string) {
	h.db.Exec(h.t, h.insert, customer)
	h.count()
}

// change gives the tenant another customer, and returns when the second is over that the earlier one still has.
func (h *handedOver) change(customer string) {
	if h.update == `DELETE FROM weir.customers` {
		h.db.Exec(h.t, h.update)
		h.db.Exec(h.t, h.insert, customer)
	} else {
		h.db.Exec(h.t, h.update, customer)
	}
	h.count()
	h.db.Exec(h.t, `SELECT pg_sleep_until(max(since)) FROM weir.payers`)
}

func TestUsageBelongsToTheCustomerOfItsTime(t *testing.T) {
	inEachWayToKeepCustomers(t, func(h *handedOver) {
		h.first("cus_old")
		h.useNow("tokens", 9000)
		h.count()
		h.change("cus_new")
		h.useNow("tokens", 100)
		h.work()
		h.invoiced("old[{9000}] new[{100}]")
		h.run("invoices").wants(exitOK, "2 equal, 0 differ")
	})
}

func TestLateRowsBelongToTheCustomerOfTheirTime(t *testing.T) {
	inEachWayToKeepCustomers(t, func(h *handedOver) {
		h.first("cus_old")
		h.change("cus_new")
		h.useNow("tokens", 100)
		h.work()
		h.use(time.Hour, "t", "tokens", 9000)
		h.work()
		h.invoiced("old[{9000}] new[{100}]")
	})
}

// The old customer's plan has no price for seats, and the new one's has.
func TestNewCustomerDoesNotPayWhatWasIncluded(t *testing.T) {
	inEachWayToKeepCustomers(t, func(h *handedOver) {
		h.subscribe(2*time.Minute, "new", "classic", "seats")
		h.sandbox.SetTime(time.Now())
		h.first("cus_old")
		h.useNow("seats", 9000)
		h.change("cus_new")
		h.useNow("seats", 100)
		h.work()
		h.invoiced("old[{0}] new[{0}] new[{100}]")
	})
}

func TestCorrectedCustomerGetsTheEarlierUsage(t *testing.T) {
	inEachWayToKeepCustomers(t, func(h *handedOver) {
		h.first("cus_typo")
		h.useNow("tokens", 9000)
		h.change("cus_new")
		h.useNow("tokens", 100)
		h.use(time.Hour, "t", "tokens", 20)
		h.work()
		h.invoiced("old[{0}] new[{9120}]")
	})
}

func TestFirstCustomerGetsTheEarlierUsage(t *testing.T) {
	inEachWayToKeepCustomers(t, func(h *handedOver) {
		h.useNow("tokens", 9000)
		h.first("cus_new")
		h.useNow("tokens", 100)
		h.work()
		h.invoiced("old[{0}] new[{9100}]")
	})
}

// dateChange moves the only change of a tenant's customer to a time.
func (s *subscribed) dateChange(at time.Duration) {
	s.db.Exec(s.t, `UPDATE weir.payers SET noted_at = greatest(least(since, $1), $2), since = least(since, $1)`, s.zero.Add(at), s.zero)
}
