package relay

import (
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A relay behind a pooler names its lock before its first claim, so its items are taken over however soon it dies.
func TestLockIsKnownBeforeTheFirstClaim(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	pool, err := NewPool(t.Context(), pgtest.Pooler(t, db.URL(), "transaction"), 1, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	enqueue(t, db.Pool(), "", 1)
	p := newProvider()
	p.say(func(*machine.Item) exporter.Outcome {
		const sql = `SELECT FROM weir.relays WHERE lanes @? '$.*.takeover.lock ? (@ != 0)'`
		if err := db.Pool().QueryRow(t.Context(), sql).Scan(); err != nil {
			t.Errorf("the relay sends, and has named no lock: %v", err)
		}
		return exporter.Outcome{Kind: exporter.Accepted}
	})
	start(t, db.URL(), p, func(c *Config) { c.Pool = pool })
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 1})
}
