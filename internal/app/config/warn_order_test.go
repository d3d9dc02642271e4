package config

import (
	"strings"
	"testing"
)

// An outbox table's items have no source, so per_source keeps no order among them.
func TestOrderOfAnOutboxTable(t *testing.T) {
	const table = "\nsubscriptions: {o: {table: public.o, order_by: id, order_key: k, after_move: delete, items: {x: {lane: a}}}}"
	for order, want := range map[string]bool{"per_source": true, "per_key": false, "best_effort": false} {
		c, err := load(t, "lanes: {a: {type: null, order: "+order+"}, b: {type: null, order: per_source}}"+table)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.Warnings(), "\n"); strings.Contains(got, "have no source") != want {
			t.Errorf("%s: got the warnings %q", order, got)
		}
	}
}
