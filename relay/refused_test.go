package relay

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// obstacles are ways to refuse item 2 a state, with the words by which a report names each.
var obstacles = map[string]struct{ sql, named string }{
	"check":    {`ALTER TABLE weir.deliveries ADD CONSTRAINT mine CHECK (id <> 2 OR state <> 'STATE')`, `constraint "mine"`},
	"raises":   {triggerSQL(`RAISE 'not this one' USING ERRCODE = '08006'`, "TRIGGER mine BEFORE", ""), "not this one"},
	"deferred": {triggerSQL(`RAISE 'not this one'`, "CONSTRAINT TRIGGER mine AFTER", "INITIALLY DEFERRED"), "not this one"},
	"skips":    {triggerSQL(`NULL`, "TRIGGER mine BEFORE", ""), "mine on weir.deliveries"},
	"hangs":    {triggerSQL(`PERFORM pg_sleep(600)`, "TRIGGER mine BEFORE", ""), "mine on weir.deliveries"},
}

func triggerSQL(body, trigger, deferred string) string {
	return fmt.Sprintf(`
CREATE FUNCTION mine.f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN %s; RETURN NULL; END $$;
CREATE %s UPDATE ON weir.deliveries %s FOR EACH ROW WHEN (NEW.id = 2 AND NEW.state = 'STATE') EXECUTE FUNCTION mine.f()`, body, trigger, deferred)
}

const removeObstacleSQL = `DROP SCHEMA IF EXISTS mine CASCADE; ALTER TABLE weir.deliveries DROP CONSTRAINT IF EXISTS mine`

// reports waits until weir.relays, which weir doctor reads, says these words of the lane, or nothing if there are none.
func reports(t *testing.T, db *pgtest.DB, words ...string) {
	t.Helper()
	pgtest.Eventually(t, patience, func() error {
		relays, err := home.Relays(t.Context(), db.Pool())
		var said string
		for _, r := range relays {
			said += r.Lanes["stripe"].Waits
		}
		for _, w := range words {
			if !strings.Contains(said, w) {
				return fmt.Errorf("want %q reported, got %q", w, said)
			}
		}
		if len(words) == 0 && said != "" {
			return fmt.Errorf("still reported: %s", said)
		}
		return err
	})
}

// Whatever refuses the claim or the outcome of one row costs only that row. The row is named, and goes on by
// itself.
func TestRefusedRowCostsOnlyItself(t *testing.T) {
	pgtest.Long(t)
	for state, stays := range map[machine.State]machine.State{machine.Leased: machine.Pending, machine.Accepted: machine.Leased} {
		for name, o := range obstacles {
			t.Run(fmt.Sprint(name, " ", state), func(t *testing.T) {
				t.Parallel()
				db := pgtest.Migrated(t)
				db.Exec(t, `CREATE SCHEMA mine; `+strings.ReplaceAll(o.sql, "STATE", string(state)))
				enqueue(t, db.Pool(), "swept", 100)
				p := newProvider()
				start(t, db.URL(), p, func(c *Config) { c.Replication = nil })
				eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 99, stays: 1})
				enqueue(t, db.Pool(), "later", 100)
				eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 199, stays: 1})
				reports(t, db, "item 2: ", o.named)
				db.Exec(t, removeObstacleSQL)
				eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 200})
				reports(t, db)
				if times, _ := p.most(); times != 1 {
					t.Errorf("an item was sent %d times", times)
				}
			})
		}
	}
}

// More outcomes than a lane holds follow the refused one, and all are written.
func TestRefusedOutcomeStopsNoBacklog(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	db.Exec(t, strings.ReplaceAll(obstacles["check"].sql, "STATE", "accepted"))
	start(t, db.URL(), newProvider(), nil).streams(t)
	enqueue(t, db.Pool(), "", 10_001)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 10_000, machine.Leased: 1})
	db.Exec(t, removeObstacleSQL)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 10_001})
}

// An item whose outcome is refused isn't sent again when its lease would have expired, not by another relay either.
func TestRefusedOutcomeKeepsItsLease(t *testing.T) {
	pgtest.LongCore(t)
	const lease = 3 * time.Second
	db := pgtest.Migrated(t)
	db.Exec(t, strings.ReplaceAll(obstacles["check"].sql, "STATE", "accepted"))
	p := newProvider()
	p.limits.Timeout = time.Second
	for _, owner := range []string{"one", "other"} {
		start(t, db.URL(), p, func(c *Config) {
			c.Replication, c.Owner, c.Policy = nil, owner, machine.DefaultPolicy()
			c.Policy.Lease = lease
		})
	}
	enqueue(t, db.Pool(), "", 201)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 200, machine.Leased: 1})
	began := time.Now()
	pgtest.Eventually(t, patience, func() bool { return time.Since(began) > 2*lease })
	db.Exec(t, removeObstacleSQL)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 201})
	if n := len(p.sentInOrder()); n != 201 {
		t.Errorf("%d sends for 201 items", n)
	}
}

// A pending row that somebody has locked is named with that session, also while the lane is busy with others.
func TestLockedPendingRowIsNamed(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	enqueue(t, db.Pool(), "", 10)
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	var pid int
	if err := tx.QueryRow(t.Context(), `SELECT pg_backend_pid() FROM weir.deliveries WHERE id = 2 FOR UPDATE`).Scan(&pid); err != nil {
		t.Fatal(err)
	}
	start(t, db.URL(), keyedProvider{newProvider()}, func(c *Config) { c.Replication = nil })
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 9, machine.Pending: 1})
	reports(t, db, "item 2: ", fmt.Sprintf("pg_terminate_backend(%d)", pid))
	if err := tx.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 10})
	reports(t, db)
}

// Drain writes every outcome that it can, and says which item it couldn't claim.
func TestDrainPassesRefusedRows(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `ALTER TABLE weir.deliveries ADD CONSTRAINT mine CHECK ((id, state) NOT IN ((2, 'leased'), (3, 'rejected')))`)
	enqueue(t, db.Pool(), "", 50)
	p := newProvider()
	p.say(func(*machine.Item) exporter.Outcome { return exporter.Outcome{Kind: exporter.Rejected, Code: "no"} })
	_, err := build(t, db.URL(), p, nil).Drain(t.Context())
	if err == nil || !strings.Contains(err.Error(), "item 2: ") {
		t.Errorf("want item 2 named, got %v", err)
	}
	stands(t, db, map[machine.State]int{machine.Rejected: 48, machine.Pending: 1, machine.Leased: 1})
}

// However many rows the database refuses to lease, newer ones leave, and some of the refused ones are named.
func TestManyRefusedClaims(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	db.Exec(t, `ALTER TABLE weir.deliveries ADD CONSTRAINT mine CHECK (id > 5000 OR state <> 'leased')`)
	enqueue(t, db.Pool(), "refused", 5000)
	enqueue(t, db.Pool(), "good", 10)
	start(t, db.URL(), newProvider(), nil)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 10, machine.Pending: 5000})
	reports(t, db, `constraint "mine"`)
}
