package console

import (
	"html"
	"testing"

	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// decide presses a desk's button, and confirms its preview.
func (s *site) decide(verb, shows string, form ...any) {
	s.t.Helper()
	of := html.UnescapeString(s.get("/queue").find(`name="of" value="([^"]*)">Preview: ` + verb))
	form = append(form, "of", of)
	preview := s.post("/decisions", form...).has(shows)
	of = html.UnescapeString(preview.find(`name="of" value="([^"]*)"`))
	s.post("/decisions", "of", of, "token", preview.find(`name="token" value="([^"]*)"`), "reason", "agreed").has("Done")
}

func TestQueueSendsTheItemsOfAnUnknownCustomerToAnother(t *testing.T) {
	p := newPlant(t)
	p.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('a', 'cus_a');
		INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT tenant, n, 'test', '1', jsonb_build_object('meter', 'tokens', 'customer', 'todo', 'value', 1, 'timestamp', now())
		  FROM unnest('{a,a,b}'::text[]) WITH ORDINALITY u (tenant, n)`)
	store := machine.NewStore(p.pool, machine.DefaultPolicy())
	items, err := store.Claim(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "test"}, []int64{1, 2, 3})
	p.ok(err)
	for _, it := range items {
		_, err := store.Accept(t.Context(), []machine.Acceptance{{Ref: it.Ref()}})
		p.ok(err)
		dropped := machine.Refusal{Identity: it.Identity, Code: reconcile.UnknownCustomer}
		_, err = store.Report(t.Context(), machine.Destination{Exporter: "stripe", Mode: "test"}, []machine.Refusal{dropped})
		p.ok(err)
	}
	p.get("/queue").has("2 items of tenant a, whose customer is cus_a now", "1 item of tenant b")
	p.decide("send to this customer", "a cus_a 2", "value", "cus_a")
	p.get("/queue").has("1 item of tenant b").lacks("of tenant a")
}

func TestQueueDismissesTheWarningOfTwoSubscriptions(t *testing.T) {
	s := newSite(t)
	s.db.Exec(t, `INSERT INTO weir.audits VALUES ('periods/stripe', now(), now(), '{"overlaps": [
		{"customer": "cus_1", "meters": ["tokens"], "subscriptions": ["sub_1", "sub_2"], "prices": ["p", "p"], "holds": true}]}')`)
	s.decide("dismiss", "sub_1 and sub_2")
	s.get("/queue").lacks("sub_1 and sub_2")
}
