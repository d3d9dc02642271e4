package subscription

import (
	"errors"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A row that the cursor would miss is reported, and becomes one item after the fix.
func TestNoRowEscapes(t *testing.T) {
	pgtest.Long(t)
	bill := func(what string) string { return `SELECT weir.bill_escaped('subscription_orders', '` + what + `')` }
	for name, tt := range map[string]struct{ does, says, fix, ids string }{
		"copied":      {`INSERT INTO orders (account, labels, weir_orders) SELECT account, 1, weir_orders FROM orders WHERE id = 2`, "1 copied", bill("copied"), "4"},
		"deleted":     {order + `DELETE FROM orders WHERE id = 4`, "1 deleted", bill("deleted"), "4"},
		"completed":   {`UPDATE orders SET labels = 9 WHERE id = 2`, "1 changed", bill("changed"), "2"},
		"held":        {`DELETE FROM orders WHERE id = 3`, "1 deleted", `UPDATE weir.escaped_rows SET data = data || '{"account": "a"}';` + bill("deleted"), "3"},
		"never final": {`INSERT INTO orders (account, labels, weir_orders) VALUES ('a', 1, '1')`, "no condition for final rows", `UPDATE orders SET weir_orders = DEFAULT WHERE id = 4`, "4"},
		"replaced": {`ALTER TABLE orders RENAME TO old; CREATE TABLE orders (LIKE old INCLUDING ALL);` + order, "was replaced",
			`INSERT INTO orders SELECT * FROM old WHERE id = 3;` + mapping(`id AS key, '{}'::jsonb AS payload FROM orders; SELECT weir.guard('subscription_orders')`), "4"},
	} {
		t.Run(name, func(t *testing.T) {
			w := subscribed(t)
			w.exec(`INSERT INTO orders (account, labels) VALUES ('a', 0)`) // 2 is skipped,
			w.exec(`INSERT INTO orders (account, labels) VALUES ('', 1)`)  // and 3 is held
			w.yields("")
			w.exec(tt.does)
			w.later()
			if _, err := Cut(t.Context(), w.relay, "orders"); err != nil && !strings.Contains(err.Error(), tt.says) {
				t.Fatal(err)
			}
			if got := w.status().Problem; !strings.Contains(got, tt.says) {
				t.Errorf("want %q said, got %q", tt.says, got)
			}
			w.exec(tt.fix)
			w.yields(tt.ids)
			if got := w.status().Problem; got != "" {
				t.Errorf("after the fix: %s", got)
			}
		})
	}
}

// A row becomes an item once, when it first is final. The documented end leaves no trigger behind.
func TestFinalRows(t *testing.T) {
	w := subscribed(t)
	w.exec(`SELECT weir.guard('subscription_orders', final => 'labels > 0')`)
	w.exec(`INSERT INTO orders (account, labels) VALUES ('a', 0), ('a', 1)`)
	w.yields("3")
	w.exec(`UPDATE orders SET labels = 9 WHERE id = 2`)
	w.yields("2")
	w.exec(`UPDATE orders SET labels = labels; DELETE FROM orders`)
	w.yields("")
	if got := w.status().Problem; got != "" {
		t.Error(got)
	}
	w.exec(w.documented("Ending a table subscription")[0])
	if n := w.text(`SELECT count(*) FROM pg_trigger WHERE tgrelid = 'orders'::regclass`); n != "0" {
		t.Errorf("%s triggers are left", n)
	}
}

// A waiting row that stays in a replaced table is reported once, also if a held row makes the next pass look again.
func TestWaitingRowLeaves(t *testing.T) {
	w := subscribed(t)
	w.exec(`SELECT weir.guard('subscription_orders', final => 'labels > 0')`)
	w.exec(`INSERT INTO orders (account, labels) VALUES ('a', 0), ('', 1)`) // 2 waits, and 3 is held
	w.yields("")
	w.exec(`ALTER TABLE orders RENAME TO old; CREATE TABLE orders (LIKE old INCLUDING ALL); INSERT INTO orders SELECT * FROM old WHERE id = 3;` +
		mapping(`id AS key, '{}'::jsonb AS payload FROM orders; SELECT weir.guard('subscription_orders');`) + order)
	w.yields("4")
	if got := w.status().Problem; !strings.Contains(got, "(1 lost)") {
		t.Errorf("got %q", got)
	}
}

// Rows that get ids which the cursor has passed are recorded. Without the triggers, the subscription stays stopped.
func TestIDsGoBackwards(t *testing.T) {
	for guard, says := range map[string]string{"guard": "1 copied", "unguard": errCopied.Error()} {
		w := subscribed(t)
		w.exec(`SELECT weir.` + guard + `('subscription_orders');
			UPDATE weir.subscriptions SET cut_at = now(), snapshot = format('%1$s:%1$s:', pg_current_xact_id()::text::bigint + 5000)::pg_snapshot`)
		w.exec(order)
		if _, err := Cut(t.Context(), w.relay, "orders"); !errors.Is(err, map[string]error{"guard": errRewound, "unguard": errCopied}[guard]) {
			t.Errorf("got %v", err)
		}
		w.exec(`DO $$ BEGIN FOR i IN 1..5001 LOOP SET LOCAL synchronous_commit = off; PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$`)
		if got := w.status().Problem; !strings.Contains(got, says) {
			t.Errorf("want %q said, got %q", says, got)
		}
	}
}

// A role that may subscribe needs no privilege for the triggers. The subscription then goes without them, and says so.
func TestSubscribeWithoutOwningTheTable(t *testing.T) {
	w := subscribed(t)
	w.exec(`GRANT USAGE ON SCHEMA weir TO pg_signal_backend; GRANT SELECT, INSERT, DELETE ON weir.subscriptions TO pg_signal_backend;
		GRANT EXECUTE ON FUNCTION weir.subscribe, weir.copied TO pg_signal_backend; SELECT weir.unguard('subscription_orders');
		SET LOCAL ROLE pg_signal_backend; DELETE FROM weir.subscriptions; SELECT weir.subscribe('orders')`)
	w.exec(order)
	w.yields("2")
	if got := w.text(`SELECT unwatched FROM weir.view_problem('subscription_orders')`); !strings.Contains(got, "without weir's triggers") {
		t.Errorf("got %q", got)
	}
}

// weir says how many rows a dropped partition took with it, new or held, and nothing if all of them were items.
func TestDroppedPartition(t *testing.T) {
	w := subscribed(t)
	w.exec(`ALTER TABLE orders RENAME TO old; CREATE TABLE orders (LIKE old INCLUDING DEFAULTS) PARTITION BY LIST (labels);
		CREATE INDEX ON orders (weir_orders); CREATE TABLE one PARTITION OF orders FOR VALUES IN (1); CREATE TABLE two PARTITION OF orders FOR VALUES IN (2);
		CREATE TABLE three PARTITION OF orders FOR VALUES IN (3);` + mapping(`id AS key, '{}'::jsonb AS payload FROM orders; SELECT weir.guard('subscription_orders')`))
	w.exec(`INSERT INTO orders (account, labels) VALUES ('a', 1), ('', 2)`) // 3 is held
	w.yields("2")
	for _, tt := range []struct{ does, says string }{
		{`DROP TABLE one`, ""},
		{`INSERT INTO orders (account, labels) VALUES ('a', 3), ('a', 3); DROP TABLE three`, "(2 lost)"},
		{`DELETE FROM weir.escaped_rows; DROP TABLE two; SELECT weir.guard('subscription_orders')`, "(1 lost)"},
		{`DELETE FROM weir.escaped_rows`, ""},
	} {
		w.exec(tt.does)
		if !strings.Contains(tt.does, "INSERT") {
			w.later()
		}
		w.yields("")
		if got := w.status().Problem; !strings.Contains(got, tt.says) || (got == "") != (tt.says == "") {
			t.Errorf("after %s: want %q said, got %q", tt.does, tt.says, got)
		}
	}
}
