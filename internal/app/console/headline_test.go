package console

import (
	"testing"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/machine"
)

func TestHeadlineOfARequeueIsTheResultOfItsCheck(t *testing.T) {
	s := newStripeSite(t)
	s.db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, quarantine_reason, payload)
SELECT 't', ref, 'test', reason, jsonb_build_object('customer', 'cus_a', 'meter', meter, 'value', value, 'timestamp', now())
  FROM (VALUES ('a', 'nowhere', '77', 'meter_unknown'), ('b', 'seat_minutes', 'abc', 'value_invalid'),
               ('c', 'seat_minutes', '5', 'meter_unknown'), ('d', 'seat_minutes', '6', 'my_own')) v (ref, meter, value, reason)`)
	preview := func(ids string) *response { return s.post("/previews", "of", "act=requeue&"+ids) }
	for _, id := range []string{"id=1", "id=2"} {
		preview(id).has("This would requeue 1 item, but it would be quarantined again.").lacks("and bill", "Who is billed")
	}
	preview("id=1&id=2").has("2 items, but they would be quarantined again.", "nowhere", "abc", "(1 item); ")
	preview("id=1&id=3").has("2 items, but 1 of them would be quarantined again.").lacks("and bill")
	preview("id=3").has("and bill 5 seat_minutes, if the customer has got a subscription with a price.")
	s.db.Exec(t, `
INSERT INTO weir.periods (exporter, subscription, item, begins, ends, customer, meter, price, added, repriced, flexible, seen_at)
VALUES ('stripe', 'sub', 'si', now() - interval '1 day', now() + interval '9 days', 'cus_a', 'm', 'p', now(), false, true, now())`)
	preview("id=3").has("This would requeue 1 item and bill 5 seat_minutes.")
	preview("id=4").has("and bill 6 seat_minutes, if the cause is fixed.")
}

func TestSettledItemsLeadToNoQueue(t *testing.T) {
	p := newPlant(t)
	p.relay()
	p.commit(3, "ledger", "gone", "")
	p.commit(1, "eu", "gone", "")
	p.shows("/", `ledger.* 0 0 0 0 0 3 0 —`)
	(&stripeSite{site: p.site}).byShell(admin.Abandon, "1", "2", "3")
	p.shows("/", `settled`, `ledger.* 0 0 0 0 0 0 0 3 —`, `eu.* 0 0 0 0 0 1 0 0 —`)
}

func TestFirstPageNamesTheLaneThatHasStopped(t *testing.T) {
	s, eu, us := newSites(t, "")
	const relay = `INSERT INTO weir.relays (owner, version, started_at, lanes)
		VALUES ('r', '1', now(), '{"stripe": {"type": "stripe", "pausable": true}, "hooks": {"type": "webhook", "pausable": true}}')`
	eu.Exec(t, relay)
	us.Exec(t, relay)
	if _, err := control.BeginPause(t.Context(), us.Pool(), "hooks", machine.Operator{Actor: "ann", Reason: "a move"}); err != nil {
		t.Fatal(err)
	}
	first := s.comesToShow("/", "Events in lane hooks have stopped in 1 of 2 databases.", "Usage flows.").find(`<tr[^>]* id="db-(\w+)"`)
	if first != "us" {
		t.Errorf("database %s comes before the one that has stopped", first)
	}
	s.get("/db/us/").has("weir --database us resume hooks")
}
