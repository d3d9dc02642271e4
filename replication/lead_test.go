package replication

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
)

// Processes that stand by take none of the server's places for replication: where these are few, the ones who wait
// would keep out backups, standbys, and the process that is to lead.
func TestStandbyHoldsNoWalsender(t *testing.T) {
	leader, _ := setUpCluster(t, map[string]string{"max_wal_senders": "1"})
	leader.start().streaming()
	var waiting []*rig
	for range 5 {
		r := newRig(t, leader.url, leader.pool, leader.config.Slot)
		r.positions, r.log.positions = leader.positions, leader.positions
		waiting = append(waiting, r.start())
	}
	for _, r := range waiting {
		r.await(Standby)
	}
	leader.stop()
	leader.eventually(func() error {
		modes := map[Mode]int{}
		for _, r := range waiting {
			modes[r.stream.Status().Mode]++
		}
		if modes[Streaming] != 1 || modes[Standby] != 4 {
			return fmt.Errorf("modes %v", modes)
		}
		return nil
	})
	for _, r := range waiting {
		r.stop()
	}
}

// Any role can take any advisory lock. One that could be no relay keeps nobody from leading, and is named.
func TestLockHeldByAStranger(t *testing.T) {
	a := setUp(t)
	role := a.config.Slot + "_x"
	a.exec(`CREATE ROLE ` + role + ` LOGIN PASSWORD 'guest'`)
	u, err := url.Parse(a.url + "&application_name=mallory")
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(role, "guest")
	conn, err := pgx.Connect(t.Context(), u.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = conn.Close(context.Background())
		_, _ = a.pool.Exec(context.Background(), `DROP ROLE `+role)
	})
	if _, err := conn.Exec(t.Context(), `SELECT pg_advisory_lock(hashtextextended('weir slot ' || $1, 0))`, a.config.Slot); err != nil {
		t.Fatal(err)
	}
	t.Run("stream", func(t *testing.T) {
		b := newRig(t, a.url, a.pool, a.config.Slot)
		b.positions, b.log.positions = a.positions, a.positions
		a.start()
		b.start()
		a.eventually(func() error {
			modes := map[Mode]int{a.stream.Status().Mode: 1}
			modes[b.stream.Status().Mode]++
			if modes[Streaming] != 1 || modes[Standby] != 1 {
				return fmt.Errorf("modes %v", modes)
			}
			return nil
		})
		if n := a.positions.resets(); n != 1 {
			t.Errorf("counted %d times, want once", n)
		}
		a.stop()
		b.stop()
	})
	if err := Drop(t.Context(), a.config); err != nil {
		t.Errorf("drop the slot: %v", err)
	}
	if h, err := holderOf(t.Context(), a.pool, a.config.Slot); err != nil || h.Relay || !strings.Contains(h.String(), "mallory") {
		t.Errorf("holder %v, relay %t, %v", h, h.Relay, err)
	}
}
