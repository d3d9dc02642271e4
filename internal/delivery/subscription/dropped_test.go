package subscription

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const (
	accounts = `CREATE TABLE accounts (name text, pays bool, trial_ends timestamptz);
		INSERT INTO accounts VALUES ('a', true, now()), ('free', false, now() + interval '1 day');`
	anyPayload = `id AS key, '{}'::jsonb AS payload `
)

// A row that the view would show later waits alone, and becomes an item after the fix.
func TestDroppedRowWaits(t *testing.T) {
	const (
		partner = `INSERT INTO accounts VALUES ('new', true)`
		again   = `SELECT weir.bill_escaped('subscription_orders', 'dropped')`
		due     = `created_at <= now()`
	)
	plain := mapping(anyPayload + `FROM orders`)
	for name, tt := range map[string]struct{ view, says, fix string }{
		"join":          {anyPayload + `FROM orders JOIN accounts ON name = account`, "no partner", partner},
		"reversed join": {anyPayload + `FROM accounts JOIN orders ON name = account WHERE labels > 0`, "no partner", partner},
		"left join":     {anyPayload + `FROM orders JOIN accounts ON name = account`, "LEFT JOIN", mapping(anyPayload + `FROM orders LEFT JOIN accounts ON name = account`)},
		"time":          {anyPayload + `FROM orders WHERE labels > 0 AND ` + due, "later time", plain},
		"date":          {anyPayload + `FROM orders o LEFT JOIN accounts ON false WHERE current_date >= created_at::date`, "later time", plain},
		"payload":       {`id AS key, CASE WHEN ` + due + ` THEN '{}'::jsonb END AS payload FROM orders`, "later time", plain},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "join" && name != "time" {
				pgtest.Long(t)
			}
			w := subscribed(t)
			w.exec(accounts + mapping(tt.view))
			w.exec(`INSERT INTO orders (account, labels, created_at) VALUES ('new', 1, now() + interval '2 days'), ('a', 1, now())`)
			w.yields("3")
			if got := w.status().Problem; !strings.Contains(got, tt.says) || !strings.Contains(got, "1 in all, such as id 2") {
				t.Errorf("want %q said of row 2, got %q", tt.says, got)
			}
			w.exec(again + `; INSERT INTO orders (account, labels) VALUES ('a', 1)`) // too early, so it is named again
			w.yields("4")
			w.exec(tt.fix)
			w.exec(again)
			w.yields("2")
			if got := w.status().Problem; got != "" {
				t.Errorf("after the fix: %s", got)
			}
		})
	}
}

func TestDeliberateFilterRaisesNothing(t *testing.T) {
	pgtest.Long(t)
	for _, from := range []string{
		`orders WHERE labels > 0`,
		`orders JOIN accounts ON name = account WHERE pays`,
		`orders JOIN accounts ON name = account WHERE labels > 0`,
		`orders JOIN accounts ON name = account WHERE trial_ends <= now()`,
		`orders LEFT JOIN (SELECT * FROM accounts WHERE pays) a ON name = account WHERE name IS NOT NULL`,
		`orders WHERE created_at > now() - interval '1 day'`,
		`orders WHERE NOT EXISTS (SELECT FROM accounts WHERE name = account AND trial_ends > now())`,
		`orders WHERE EXISTS (SELECT FROM accounts a JOIN accounts b ON b.name = a.name AND b.pays WHERE a.name = account)`,
	} {
		t.Run(from, func(t *testing.T) {
			w := subscribed(t)
			w.exec(accounts + mapping(anyPayload+`FROM `+from))
			w.exec(`INSERT INTO orders (account, labels, created_at) VALUES ('free', 0, now() - interval '2 days'), ('a', 1, now())`)
			w.yields("3")
			if got := w.status().Problem; got != "" {
				t.Error(got)
			}
		})
	}
}
