package relay

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// Each claim is followed by one more hook, and other sessions can already see what a hook says.
func TestHooksTellWhatHasCommitted(t *testing.T) {
	db := pgtest.Migrated(t)
	var mu sync.Mutex
	got := map[int64]string{}
	note := func(id int64, what string) {
		var state string
		if err := db.Pool().QueryRow(t.Context(), `SELECT state FROM weir.deliveries WHERE id = $1`, id).Scan(&state); err != nil {
			t.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		got[id] += what + "=" + state + " "
	}
	p := newProvider()
	p.say(everyKind)
	var during time.Time
	p.during = func(context.Context, []machine.Item) { // Pass makes one call
		during = time.Now()
		db.Exec(t, `UPDATE weir.deliveries SET from_state = state, state = 'rejected', lease_owner = NULL, lease_expires_at = NULL, last_error = 'x' WHERE id = 7`)
	}
	r := build(t, db.URL(), p, func(c *Config) {
		c.Hooks.OnClaimed = func(it machine.Item) { note(it.ID, string(it.Payload)) }
		c.Hooks.OnUnsettled = func(a Attempt) { note(a.Item.ID, "unsettled"+string(a.State)) }
		c.Hooks.OnSettled = func(a Attempt) {
			note(a.Item.ID, fmt.Sprint(a.Outcome.Kind, ">", a.State))
			times := []time.Time{a.Claim.Began, a.Claim.Ended, a.Call.Began, during, a.Call.Ended, a.Settle.Began, a.Settle.Ended}
			if sent := a.Item.ID != 8; sent && !slices.IsSortedFunc(times, time.Time.Compare) || sent != (a.Call.Duration() > 0) || a.Claim.Began.IsZero() {
				t.Errorf("item %d has the times %v", a.Item.ID, times)
			}
		}
	})
	enqueue(t, db.Pool(), "", 8)
	// Item 6 has one attempt left, and item 8 none.
	db.Exec(t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	db.Exec(t, `UPDATE weir.deliveries SET attempts = $1::int - (id = 6)::int, lease_token = 100, first_attempt_at = now() WHERE id IN (6, 8)`, r.config.Policy.MaxAttempts)
	if _, err := r.Pass(t.Context(), "stripe", 10); err != nil {
		t.Fatal(err)
	}
	want := map[int64]string{
		1: "{}=leased retry>pending=pending ",
		2: "{}=leased uncertain>uncertain=uncertain ",
		3: "{}=leased rejected>rejected=rejected ",
		4: "{}=leased quarantined>quarantined=quarantined ",
		5: "{}=leased accepted>accepted=accepted ",
		6: "{}=leased retry>uncertain=uncertain ",
		7: "{}=leased unsettled=rejected ",
		8: "{}=leased uncertain>uncertain=uncertain ",
	}
	if !maps.Equal(got, want) || len(r.lanes[0].observers.hooks.open) > 0 {
		t.Errorf("want %v\n got %v\nand still open: %v", want, got, r.lanes[0].observers.hooks.open)
	}
}

// An outcome whose row is locked isn't given up: its hook comes when it is written.
func TestHooksWaitForLockedRows(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	enqueue(t, db.Pool(), "", 2)
	told := &lines{}
	start(t, db.URL(), newProvider(), func(c *Config) {
		c.Replication = nil
		c.Hooks.OnClaimed = func(machine.Item) {
			if _, err := tx.Exec(t.Context(), `SELECT FROM weir.deliveries WHERE id = 1 FOR UPDATE`); err != nil {
				t.Error(err)
			}
		}
		c.Hooks.OnSettled = func(a Attempt) { fmt.Fprintln(told, a.Item.ID) }
		c.Hooks.OnUnsettled = func(a Attempt) { t.Errorf("given up: %+v", a) }
	})
	pgtest.Eventually(t, patience, func() bool { return told.with("2") == 1 })
	if told.with("1") > 0 {
		t.Error("OnSettled while the row is locked")
	}
	if err := tx.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	pgtest.Eventually(t, patience, func() bool { return told.with("1") == 1 })
}

// Of two claims of an item whose outcomes are written together, only the later one has settled it.
func TestHooksTellClaimsApart(t *testing.T) {
	var settled, unsettled []int64
	o := newHookCaller(Hooks{
		OnSettled:   func(a Attempt) { settled = append(settled, a.Item.Token) },
		OnUnsettled: func(a Attempt) { unsettled = append(unsettled, a.Item.Token) },
	})
	var batch []settlement
	for _, token := range []int64{1, 3, 2} {
		it := machine.Item{ID: 1, Token: token}
		o.on(claimEnded{items: []machine.Item{it}, during: Interval{Began: time.Unix(token, 0)}})
		batch = append(batch, settlement{item: it})
	}
	o.on(itemsSettled{state: machine.Accepted, ids: []int64{1}})
	o.on(settleEnded{batch: batch})
	if got := fmt.Sprint(settled, unsettled); got != "[3] [1 2]" {
		t.Errorf("settled and unsettled tokens: %s", got)
	}
}
