package cli

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// However an item is removed, enqueueing it again doesn't bill it: it waits for a person, who is told the risk.
func TestRemovedItemsAreNotBilled(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for name, remove := range map[string]func(*billing){
		"gc": func(b *billing) {
			b.yes("gc", "--keep", "0s", "--force", "--include-accepted").wants(exitOK, "Removed 2 items")
		},
		"DELETE": func(b *billing) { b.db.Exec(b.t, `WITH d AS (DELETE FROM weir.deliveries) DELETE FROM weir.outbox`) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBilling(t, sandbox.Config{})
			insert := func(ref string, reason *string) (id int64) {
				t.Helper()
				payload := fmt.Sprintf(`{"customer": "cus_1", "meter": "tokens", "value": "5", "timestamp": %d}`, time.Now().Unix())
				err := b.db.Pool().QueryRow(t.Context(), `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, quarantine_reason)
VALUES ('t', $1, 'test', '1', $2, $3) ON CONFLICT DO NOTHING RETURNING id`, ref, payload, reason).Scan(&id)
				if err != nil {
					t.Fatal(err)
				}
				return id
			}
			b.confirm("written off", "abandon", arg(insert("written off", nil))).wants(exitOK)
			insert("billed", nil)
			b.run("run", "--once").wants(exitOK)
			remove(b)

			writtenOff, billed, fresh := insert("written off", nil), insert("billed", new("unsure")), insert("new", nil)
			b.run("run", "--once")
			b.state(fresh, machine.Accepted)
			for _, id := range []int64{writtenOff, billed} {
				b.state(id, machine.Quarantined)
				b.run("show", arg(id)).wants(exitOK, "removed")
				var preview struct{ Token string }
				b.run("requeue", arg(id), "--json").json(&preview)
				b.run("requeue", "--yes", "--token", preview.Token, "--reason", "why")
				b.state(id, machine.Quarantined)
			}
		})
	}
}
