package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

var source = replication.Source{Slot: "weir", SystemID: "7", Timeline: 1}

// resumed is a counter at a row that says: at, one pending item.
func (r *rig) resumed(source replication.Source, at replication.LSN) *Counter {
	r.t.Helper()
	r.exec(`
INSERT INTO weir.checkpoints (slot, system_identifier, timeline, lsn, counts)
VALUES ($1, $2, $3, $4::text::pg_lsn, '{"stripe": {"pending": 1}}') ON CONFLICT DO NOTHING`,
		source.Slot, source.SystemID, source.Timeline, at.String())
	b := r.idle()
	if got, err := b.Resume(r.t.Context(), source); got != at || err != nil {
		r.t.Fatalf("resume: %v, %v; want %v", got, err, at)
	}
	return b
}

// idle is a counter without a stream.
func (r *rig) idle() *Counter { return NewCounter(r.relay, r.logger()) }

// commit passes one transaction to a counter.
func commit(b *Counter, end replication.LSN, changes ...replication.Change) {
	b.Begin(time.Time{})
	for i := range changes {
		b.Change(&changes[i])
	}
	b.Commit(end)
}

var insert = replication.Change{Kind: replication.Insert, Exporter: "stripe", State: machine.Pending}

func pending(b *Counter) int64 {
	v, _ := b.Checkpoint()
	return v.Counts.Get("stripe", machine.Pending)
}

// Of two counters of one slot, the one behind changes nothing, and confirms nothing.
func TestAnOlderCounterDoesNotOverwriteANewerRow(t *testing.T) {
	r := setUp(t)
	older, newer := r.resumed(source, 100), r.resumed(source, 100)
	commit(older, 200, insert)
	commit(newer, 200, insert)
	commit(newer, 300, insert)
	if err := newer.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := older.Flush(t.Context()); !errors.Is(err, errSuperseded) {
		t.Errorf("flush of the older: %v", err)
	}
	if got := older.Confirmed(); got != 100 {
		t.Errorf("the older confirms %v", got)
	}
	r.slot = source.Slot
	if row := r.row(); row.LSN != 300 || row.Counts.Get("stripe", machine.Pending) != 3 {
		t.Errorf("row: %+v", row)
	}
	commit(older, 300, insert)
	commit(older, 400, insert)
	if err := older.Flush(t.Context()); err != nil {
		t.Errorf("flush, once it is ahead: %v", err)
	}
}

// A promoted standby has the log up to its promotion, and the row came with it. So the stream goes on where
// it was, with the slot that the standby had synchronised, and a counter that still knows the old timeline writes
// nothing.
func TestResumeFollowsAPromotion(t *testing.T) {
	r := setUp(t)
	before := r.resumed(source, 100)
	promoted := source
	promoted.Timeline = 2
	after := r.idle()
	if at, err := after.Resume(t.Context(), promoted); at != 100 || err != nil {
		t.Fatalf("resume on the new timeline: %v, %v; want 100", at, err)
	}
	commit(before, 200, insert)
	if err := before.Flush(t.Context()); !errors.Is(err, errSuperseded) {
		t.Errorf("flush on the old timeline: want it refused, got %v", err)
	}
	commit(after, 300, insert)
	if err := after.Flush(t.Context()); err != nil || pending(after) != 2 {
		t.Errorf("flush on the new timeline: %v, with %d pending; want 2", err, pending(after))
	}
}

// A row of another log has no position here, and a counter of another log doesn't touch it.
func TestAnotherLog(t *testing.T) {
	for name, other := range map[string]replication.Source{
		"slot":     {Slot: "other", SystemID: "7", Timeline: 1},
		"system":   {Slot: "weir", SystemID: "8", Timeline: 1},
		"timeline": {Slot: "weir", SystemID: "7", Timeline: 0}, // which the row's has left
	} {
		t.Run(name, func(t *testing.T) {
			r := setUp(t)
			b := r.resumed(source, 100)
			if at, err := r.idle().Resume(t.Context(), other); at != 0 || err != nil {
				t.Errorf("resume: %v, %v", at, err)
			}
			if other.Slot != source.Slot {
				return
			}
			r.exec(`UPDATE weir.checkpoints SET system_identifier = $1, timeline = $2`, other.SystemID, other.Timeline)
			commit(b, 200, insert)
			if err := b.Flush(t.Context()); !errors.Is(err, errSuperseded) {
				t.Errorf("flush: %v", err)
			}
			if got := b.Confirmed(); got != 100 {
				t.Errorf("confirms %v", got)
			}
		})
	}
}

// A superseded counter asks no more of the database than it reads commits: a relay that stands by is silent.
func TestSupersededIsNotRepeated(t *testing.T) {
	r := setUp(t)
	b := r.resumed(source, 100)
	b.interval = time.Millisecond
	r.exec(`UPDATE weir.checkpoints SET lsn = '0/FFFF'`)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- b.Run(ctx) }()
	commit(b, 200, insert)
	r.eventually(func() error { return r.logged("belongs to another slot now", 1) })
	letRun(t, 100*time.Millisecond)
	if err := r.logged("belongs to another slot now", 1); err != nil {
		t.Error(err)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// Whoever deletes the row, or all rows, takes nothing away: the relay that reads the log restores it, and the
// server's log goes on.
func TestDeletedRowComesBack(t *testing.T) {
	r := setUp(t)
	r.start().streaming()
	r.insert("stripe", "before", 3)
	r.durable()
	r.exec(`DELETE FROM weir.checkpoints`)
	r.insert("stripe", "after", 5)
	r.eventually(func() error {
		if _, found, err := Load(t.Context(), r.pool, r.slot); err != nil || !found {
			return fmt.Errorf("the row is there: %v, %v", found, err)
		}
		return nil
	})
	r.durable()
	if got := r.row().Counts.Get("stripe", machine.Pending); got != 8 {
		t.Errorf("the row counts %d items, want 8", got)
	}
	if err := r.counter.Failed(); err != nil {
		t.Errorf("want no trouble, got %v", err)
	}
}

// Another relay makes a new slot under a running one: the row starts over, exactly, and goes on.
func TestRowOfAnotherLogIsCountedAgain(t *testing.T) {
	for name, sql := range map[string]string{
		"deleted":  `DELETE FROM weir.checkpoints`,
		"system":   `UPDATE weir.checkpoints SET system_identifier = '1', counts = '{"x": {"pending": 5}}'`,
		"timeline": `UPDATE weir.checkpoints SET timeline = 9, counts = '{"x": {"pending": 5}}'`,
		"behind":   `SELECT pg_replication_slot_advance((SELECT slot FROM weir.checkpoints), pg_current_wal_lsn())`, // leaves a gap that the stream never fills
		"no slot":  `SELECT pg_drop_replication_slot((SELECT slot FROM weir.checkpoints))`,
	} {
		t.Run(name, func(t *testing.T) {
			r := setUp(t)
			r.start().streaming()
			r.insert("stripe", "a", 10)
			r.durable()
			r.stop()
			r.insert("webhook", "b", 5)
			r.exec(sql)
			r.start().streaming()
			r.insert("stripe", "c", 3)
			r.counted()
			r.durable()
			if got := r.row().Source; got.Slot != r.slot || got.Timeline != 1 || got.SystemID == "1" {
				t.Errorf("the row is of %+v", got)
			}
		})
	}
}

// Two writes never overtake each other: the second waits for the first, and its context still ends it.
func TestOneWriteAtATime(t *testing.T) {
	r := setUp(t)
	b := r.resumed(source, 100)
	lock := r.begin()
	if _, err := lock.Exec(t.Context(), `LOCK TABLE weir.checkpoints`); err != nil {
		t.Fatal(err)
	}
	commit(b, 200, insert)
	first := make(chan error, 1)
	go func() { first <- b.Flush(t.Context()) }()
	r.eventually(func() error { return r.blocked(1) })
	commit(b, 300, insert)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := b.Flush(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("flush meanwhile: %v", err)
	}
	second := make(chan error, 1)
	go func() { second <- b.Flush(t.Context()) }()
	if b.Confirmed() != 100 {
		t.Errorf("confirmed is %v before the row is written", b.Confirmed())
	}
	if err := lock.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, done := range []chan error{first, second} {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if b.Confirmed() != 300 {
		t.Errorf("confirmed is %v at the end", b.Confirmed())
	}
}

// A counter writes nothing to a server that was promoted, even before a stream has moved the row to the new timeline: its counts
// may come from commits that are lost.
func TestNoWriteAfterAPromotion(t *testing.T) {
	r := setUp(t)
	left := source
	left.Timeline-- // the test's server is on the next one
	b := r.resumed(left, 100)
	commit(b, 200, insert)
	for _, row := range []string{"is there", "is deleted"} {
		if err := b.Flush(t.Context()); !errors.Is(err, errSuperseded) {
			t.Errorf("flush while the row %s: want it refused, got %v", row, err)
		}
		r.exec(`DELETE FROM weir.checkpoints`)
	}
}
