package console

import (
	"net/http"
	"testing"

	"github.com/weir-relay/weir/internal/app/web"
)

func TestCustomersAreListedAndFoundByNumber(t *testing.T) {
	s := newStripeSite(t)
	s.billed()
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer)
		SELECT n, 'cus_' || n FROM generate_series(1, $1::int) n`, web.ListLength)
	first := s.get("/customer").is(http.StatusOK).has("2 cus_2", "Next page")
	s.get(first.find(`(/customer\?after=\d+)`)).has("acme-labs cus_Qa81")
	s.get("/search?q=2").is(http.StatusOK).has("Customer cus_2", "Item 2 instead")
}
