package console

import (
	"net/http"
	"testing"
)

// Before relays have read the customer's subscriptions, the page promises no invoice.
func TestCustomersPageNamesTheCalendarMonth(t *testing.T) {
	s := newStripeSite(t)
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		VALUES ('acme', 'a', 'test', '1', jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', 7, 'timestamp', now()))`)
	s.get("/customer?q=cus_1").is(http.StatusOK).has("(calendar month)", "weir has seen no subscription yet", "not known yet")
	s.get("/customer.json?q=cus_1").is(http.StatusOK).has("calendar_month")
}
