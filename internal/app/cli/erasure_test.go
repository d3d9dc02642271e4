package cli

import (
	"net/http"
	"testing"

	"github.com/weir-relay/weir/machine"
)

// The manual's statement erases one tenant's finished messages with the receiver's answers, and no other item.
func TestErasingATenantsMessages(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey, "reject_statuses: [400]")
	s.db.Exec(t, `
INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload)
VALUES ('events', 'globex', 'order-1/paid', 'test', '1', '{}')`)
	s.deliver("order-2/paid")
	s.receives("order-2/paid")
	s.refuseWith(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no such street", http.StatusBadRequest) })
	s.deliver("order-3/paid")
	s.refuseWith(nil)
	s.follows("weir abandon 3")
	s.commit("order-4/paid")
	finds(t, s.db, `SELECT count(*)::text FROM weir.attempts`, "1")

	s.db.Exec(t, textOf(repository+"/examples/sql/erase_messages.sql"))

	finds(t, s.db, `SELECT string_agg(subject_ref, ' ' ORDER BY id) FROM weir.outbox`, "order-1/paid order-4/paid")
	finds(t, s.db, `SELECT count(*)::text FROM weir.attempts`, "0")
	s.deliver("order-3/packed")
	finds(t, s.db, `SELECT count(*)::text FROM weir.items WHERE state = 'accepted'`, "3")
}
