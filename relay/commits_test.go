package relay

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A synchronous standby that never responds is named as the cause, for as long as no commit comes
// through. Reading, which works all the while, ends no trouble.
func TestCommitsThatWaitForAStandby(t *testing.T) {
	pgtest.Long(t)
	_, pool := private(t, nil)
	r := start(t, pool.Config().ConnString(), newProvider(), func(c *Config) { c.Replication.StatusInterval = 200 * time.Millisecond })
	r.streams(t)
	set := func(standbys string) {
		t.Helper()
		for _, sql := range []string{`ALTER SYSTEM SET synchronous_standby_names = '` + standbys + `'`, `SELECT pg_reload_conf()`} {
			if _, err := pool.Exec(t.Context(), sql); err != nil {
				t.Fatal(err)
			}
		}
	}
	set("nobody")
	t.Cleanup(func() { pool.Reset() })
	if _, err := pool.Exec(t.Context(), `SET synchronous_commit = local; `+strings.NewReplacer("$1::text", "''", "$2::int", "3").Replace(insertSQL)); err != nil {
		t.Fatal(err)
	}
	stalled := func() error {
		for _, trouble := range r.Status().Troubles {
			if trouble.Step == StepCommit && strings.Contains(trouble.Error, "'nobody'") {
				return nil
			}
		}
		return errors.New("no trouble names the standby")
	}
	pgtest.Eventually(t, patience, stalled)
	for range 20 { // looks go on, and find that reading works
		looked := r.Status().Stream.SlotAt
		pgtest.Eventually(t, patience, func() bool { return r.Status().Stream.SlotAt.After(looked) })
		if err := stalled(); err != nil {
			t.Fatal(err)
		}
	}
	set("")
	eventually(t, pool, map[machine.State]int{machine.Accepted: 3})
	pgtest.Eventually(t, patience, func() bool { return len(r.Status().Troubles) == 0 })
}

// A claim whose commit doesn't come through has spent an attempt: there are none until commits work again.
func TestNothingIsClaimedWhileCommitsWait(t *testing.T) {
	db := pgtest.Migrated(t)
	r := start(t, db.URL(), newProvider(), func(c *Config) { c.Replication.StatusInterval = time.Hour })
	r.streams(t)
	pgtest.Eventually(t, patience, func() bool { return r.lanes[0].checked() != nil }) // that check would end the trouble
	r.trouble.failed(quiet(), "", StepCommit, "", &server.UnacknowledgedError{})
	r.due.Sweep(due.Regular) // it may be waiting within a turn that began before
	enqueue(t, db.Pool(), "a", 1)
	enqueue(t, db.Pool(), "b", 1)
	pgtest.Eventually(t, patience, func() bool { return r.Status().Lanes[0].Ready == 2 })
	eventually(t, db.Pool(), map[machine.State]int{machine.Pending: 2})
	r.trouble.works(quiet(), "", StepCommit)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 2})
}

// A stream whose publication has come to leave something out stays silent. The relay finds out, polls meanwhile, and
// says what fixes it.
func TestPublicationChangesWhileStreaming(t *testing.T) {
	pgtest.Long(t)
	for name, harm := range map[string]string{
		"table":      `ALTER PUBLICATION weir DROP TABLE weir.deliveries`,
		"removals":   `ALTER PUBLICATION weir DROP TABLE weir.removals`,
		"operations": `ALTER PUBLICATION weir SET (publish = 'delete')`,
		"filter":     `ALTER PUBLICATION weir SET TABLE weir.deliveries (id, exporter, state, from_state, next_attempt_at, lease_expires_at) WHERE (id < 0)`,
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			r := start(t, db.URL(), newProvider(), func(c *Config) { c.Replication.StatusInterval = 200 * time.Millisecond })
			r.streams(t)
			db.Exec(t, harm)
			enqueue(t, db.Pool(), "", 3)
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 3})
			pgtest.Eventually(t, patience, func() error {
				for _, trouble := range r.Status().Troubles {
					if trouble.Step == StepStream && strings.Contains(trouble.Error, "weir migrate up") {
						return nil
					}
				}
				return errors.New("no trouble names the publication")
			})
		})
	}
}
