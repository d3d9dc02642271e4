package console

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
)

// orderedLane is a site whose lane "events" has an order, and a relay that is heard but claims nothing.
func orderedLane(t *testing.T, order machine.Order) *stripeSite {
	s := newStripeSite(t)
	s.db.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, lanes)
		VALUES ('r', '1', now(), jsonb_build_object('events', jsonb_build_object('type', 'webhook', 'order', $1::text)))`, string(order))
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, order_key, source, exporter, mode, mapping_version, payload)
		SELECT 'acme', ref, key, source, 'events', 'test', '1', '{}'
		  FROM (VALUES ('placed', 'order-17', 'shop'), ('paid', 'order-17', 'shop'), ('packed', 'order-17', 'shop'),
		               ('other key', 'order-18', 'shop'), ('other source', 'order-17', 'crm')) v (ref, key, source)`)
	return s
}

func (s *stripeSite) claimEvent(id int64) machine.Ref {
	s.t.Helper()
	items, err := s.store().Claim(s.t.Context(), machine.Claimer{Exporter: "events", Owner: "r"}, []int64{id})
	if err != nil || len(items) != 1 {
		s.t.Fatalf("claim %d: got %v, %v", id, items, err)
	}
	return items[0].Ref()
}

// failEvent has the receiver answer an item with HTTP 500. The item is due again after a delay.
func (s *stripeSite) failEvent(id int64, delay time.Duration) {
	s.t.Helper()
	failure := machine.Postponement{Ref: s.claimEvent(id), Code: "http_500", Detail: "no such order", Delay: delay}
	s.must(s.store().Retry(s.t.Context(), []machine.Postponement{failure}))
}

// Each order names the failing item to exactly the items that it keeps back.
func TestWaitingItemNamesTheEarlierOne(t *testing.T) {
	for order, waiting := range map[machine.Order]int{machine.BestEffort: 1, machine.PerKey: 3, machine.PerSource: 4, machine.StopTheLine: 5} {
		t.Run(string(order), func(t *testing.T) {
			s := orderedLane(t, order)
			s.failEvent(1, 0)
			s.failEvent(1, time.Hour)
			const failure = "keeps failing with http_500: no such order (2 attempts so far)."
			s.get("/items/1").has("It "+failure, "weir retry 1").lacks("Nothing to do", "waits for item")
			for id := 2; id <= 5; id++ {
				page := s.get(fmt.Sprint("/items/", id))
				if id > waiting {
					page.lacks("waits for item", "http_500")
					continue
				}
				page.has(fmt.Sprintf("Item %d waits for item 1.", id), "Item 1 "+failure, "weir abandon 1", "Open item 1").lacks("Nothing to do")
			}
		})
	}
}

func TestRejectedItemBlocksOnlyALineThatStops(t *testing.T) {
	for order, want := range map[machine.Order]string{
		machine.StopTheLine: "Item 1 is rejected, and blocks the lane until somebody fixes or abandons it: " +
			"The destination refused the request (http_400",
		machine.PerKey: "It waits for item 2, the first unsent item with the order key order-17. Item 2 hasn't failed.",
	} {
		s := orderedLane(t, order)
		s.must(s.store().Reject(t.Context(), []machine.Failure{{Ref: s.claimEvent(1), Code: "http_400"}}))
		s.get("/items/3").has(want)
	}
}

func TestEarlierItemInABrowser(t *testing.T) {
	s := orderedLane(t, machine.PerKey)
	tab := s.tab()
	s.failEvent(1, time.Hour)
	s.check(tab, "/items/3")
	tab.Click("Open item 1")
	tab.Wait("It has failed with http_500: no such order. The relay tries again in")
}
