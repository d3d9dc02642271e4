package night

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// Check waits for the morning. Then every item is confirmed and in Stripe's ledger once, with its value, but for the
// deleted customer's, which are abandoned; the line has kept its order; and the record has every act, and no other.
func (n *Night) Check() {
	n.t.Helper()
	n.awaitRows(standingSQL, "t_arrived 1 confirmed", "t_lost 1 confirmed", "t_eu 8 confirmed", "t_import 2 confirmed", "t_calm 4 confirmed",
		"t_mapped 12 confirmed", "t_gone 3 abandoned", "t_first 1 confirmed", "t_new 1 confirmed", "t_behind 2 confirmed", "cus_seats 1 confirmed")
	n.awaitRows(`SELECT customer FROM weir.drifts WHERE resolved_at IS NULL UNION ALL SELECT reason FROM weir.attention UNION ALL SELECT meter FROM weir.strays`)

	var events []string
	bills := map[string]int{}
	for _, e := range slices.Concat(n.Sandbox.Ledger(), n.europe.Ledger()) {
		for range e.Billed {
			value, err := strconv.Atoi(e.Value)
			n.must(err)
			bills[e.Customer+" "+e.Meter] += value
			events = append(events, e.Identifier+" "+e.Customer+" "+e.Value)
		}
	}
	want := map[string]int{
		"cus_arrived tokens": 1, "cus_lost tokens": 1, "cus_import tokens": 43, "cus_calm tokens": 10, "cus_mapped tokens": 78,
		"cus_first tokens": 1, "cus_new tokens": 1, "cus_behind tokens": 3, "cus_seats seats": 15,
	}
	for i := range 8 {
		want[fmt.Sprintf("cus_eu_%d tokens", i)] = 1
	}
	if !maps.Equal(bills, want) {
		n.t.Fatalf("Stripe bills %v\nwant %v", bills, want)
	}
	n.awaitRows(`
SELECT concat_ws(' ', identifier, payload ->> 'customer', payload ->> 'value') FROM weir.items WHERE state = 'confirmed'
 UNION ALL
SELECT 'by_hand cus_import 40'`, events...)
	n.awaitRows(`SELECT string_agg(subject_ref, ' ' ORDER BY accepted_at) FROM weir.items WHERE exporter = 'orders'`, "first/1 new/1 behind/1 behind/2")
	n.awaitRows(`
SELECT concat_ws(' ', a.action, i.tenant_key, o.to_state, count(*))
  FROM weir.acts a
  LEFT JOIN weir.operations o ON o.act_id = a.id
  LEFT JOIN weir.items i ON i.id = o.item_id
 WHERE a.finished_at IS NOT NULL
 GROUP BY a.action, i.tenant_key, o.to_state`,
		"requeue t_mapped pending 12", "requeue t_new pending 1", "abandon t_gone quarantined 3",
		"recover t_arrived accepted 1", "recover t_lost pending 1", "acknowledge 1")
}
