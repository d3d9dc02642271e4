package console

import (
	"net/http"
	"testing"

	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/lab/pgtest"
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

func TestTenantsWithOnlyOutboxItemsAreListed(t *testing.T) {
	s := newStripeSite(t)
	s.stage(2, "a", "")
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t_b', 'cus_b')`)
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, payload) VALUES ('chat', 'a', 'events', 'test', '{}')`)
	list := s.get("/customer").has("t_a cus_a — t_b cus_b").lacks("chat", "may be missing")
	s.get(list.find(`(/customer\?q=t_a)"`)).has("Customer cus_a")
	s.get("/customer?after=t_a").has("t_b").lacks("cus_a")
}

// A tenant stays in the list when others have enqueued much since.
func TestQuietTenantsAreListed(t *testing.T) {
	pgtest.Long(t)
	s := newStripeSite(t)
	s.stage(1, "a", "")
	s.stage(20_000, "busy", "")
	list := s.get("/customer").has("t_a cus_a — t_busy cus_busy").lacks("may be missing")
	s.get(list.find(`(/customer\?q=cus_a)"`)).is(http.StatusOK)

	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, payload)
		SELECT n, 'a', 'events', 'test', jsonb_build_object('customer', 'cus_' || n) FROM generate_series(1, 5010) n`)
	t.Log(s.get("/customer").has("without recent usage may be missing").Header.Get("Server-Timing"))
}

func TestExportIsNamedAfterItsCustomer(t *testing.T) {
	s := newStripeSite(t)
	s.billed()
	s.stage(1, "a/b", "")
	for path, want := range map[string]string{
		"/customer.csv?q=in_1PqX":                                    "customer-in_1PqX.csv",
		"/customer.csv?q=cus_a/b":                                    "customer-cus_a-b.csv",
		"/customer.json?q=acme&meter=tokens&at=2026-11-03T00:00:00Z": "customer-acme-tokens-2026-11-03.json",
		"/operations.csv":                                            "operations.csv",
	} {
		if got := s.get(path).is(http.StatusOK).Header.Get("Content-Disposition"); got != "attachment; filename="+want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}
