package subscription

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/routine"
)

// moveFive makes one move of five rows at most. Beside the dead rows of bloat, that is like a full page beside a million.
func (w snapshotWorld) moveFive() Result {
	w.mover.mover.pageSize = 5
	return w.moveOnce()
}

// beginBacklog commits rows of one key that the stream misses, and moves the first five.
func (w snapshotWorld) beginBacklog(rows int) {
	w.Helper()
	w.exec(`SELECT emit('a', n) FROM generate_series(1, ` + strconv.Itoa(rows) + `) n`)
	w.feed.Message(nil)
	w.moveFive()
	if !w.mover.mover.backlog.hasRows() {
		w.Fatal("the mover has listed no backlog")
	}
}

func numbersBetween(first, last int) string {
	var numbers []string
	for n := first; n <= last; n++ {
		numbers = append(numbers, strconv.Itoa(n))
	}
	return strings.Join(numbers, " ")
}

func TestBacklogReadsNoDeadRowsForEachPage(t *testing.T) {
	w := ownOutbox(t).streaming() // its keys are random, and the rows of a transaction have one time
	w.bloat(`UPDATE event_outbox SET status = 'sent'`)
	w.beginBacklog(40)
	w.counter.pages = 0
	w.moveFive()
	listed := w.counter.pages
	w.sends(numbersBetween(1, 40))

	w.exec(`SELECT emit('a', n) FROM generate_series(1, 5) n`)
	w.counter.pages = 0
	w.search()
	if saved := w.counter.pages - listed; saved < w.mover.mover.announcements.wastedPages/2 {
		t.Errorf("five rows of a backlog cost %d pages, and %d with a search", listed, w.counter.pages)
	}
}

func TestAnnouncementsBeginAlthoughNoSearchEmptiesTheTable(t *testing.T) {
	w := ownOutbox(t).plain().streaming()
	w.bloat(`DELETE FROM outbox`)
	w.feed.Message(nil)
	for round := range 2 { // to begin an epoch, and to look for drafts
		w.exec(`SELECT emit('a', n + 8 * ` + strconv.Itoa(round) + `) FROM generate_series(1, 8) n`)
		w.hear()
		w.moveFive()
		w.moveFive()
	}
	w.mover.mover.announcements.pause = time.Hour
	searchedAt := w.mover.mover.announcements.searchedAt
	w.exec(`SELECT emit('a', 17)`)
	w.hear()
	w.sends(numbersBetween(1, 17))
	if w.mover.mover.announcements.searchedAt != searchedAt {
		t.Error("the mover still searches")
	}
}

func TestBacklogKeepsTheOrder(t *testing.T) {
	table := ownOutbox(t).plain()
	table.exec(partitionedSQL) // for a key of several columns
	table.configure(plainSettings, "")
	w := table.streaming()
	w.bloat(`DELETE FROM outbox`)

	// Another relay moves some of the rows. The table isn't empty just because a look-up finds few.
	w.beginBacklog(20)
	w.exec(`SELECT weir.move_searched('events', 3, NULL, NULL, NULL, 0, 0, false, '{}');
		SELECT emit('a', 21); UPDATE weir.outbox_tables SET emptied_at = '2000-01-01'`)
	if done := w.moveFive(); done.Items != 2 || !done.More {
		t.Errorf("want two items and more to come, got %+v", done)
	}
	w.has(`SELECT emptied_at = '2000-01-01' FROM weir.outbox_tables`, "true")
	w.sends(numbersBetween(1, 21))

	// A listed row is locked, and another relay releases its line.
	w.beginBacklog(20)
	commit := w.open(`SELECT FROM outbox WHERE payload ->> 'n' = '7' FOR UPDATE`)
	w.moveFive()
	commit()
	w.exec(`DELETE FROM weir.held_rows`)
	w.sends(numbersBetween(1, 20))

	// A row is updated, and so changes its place.
	w.beginBacklog(20)
	w.exec(`UPDATE outbox SET kind = 'changed' WHERE payload ->> 'n' = '7'`)
	w.sends(numbersBetween(1, 20))
}

func TestRoutineCheckReadsNoDeadRowsWhileMovesKeepUp(t *testing.T) {
	w := ownOutbox(t).plain().streaming()
	w.bloat(`DELETE FROM outbox; SELECT pg_stat_force_next_flush()`)
	w.exec(`SELECT emit('a', 1); UPDATE weir.outbox_tables SET emptied_at = now()`)
	w.counter.pages = 0
	if _, err := ReadStatus(routine.Check(t.Context()), w.counter); err != nil {
		t.Fatal(err)
	}
	quick := w.counter.pages

	w.exec(`UPDATE weir.outbox_tables SET emptied_at = now() - interval '1 minute'`)
	w.counter.pages = 0
	all, err := ReadStatus(routine.Check(t.Context()), w.counter)
	if err != nil || all[0].Waiting != 1 {
		t.Fatalf("want one row to wait once moves are behind, got %+v: %v", all, err)
	}
	if saved := w.counter.pages - quick; saved < w.mover.mover.announcements.wastedPages {
		t.Errorf("it reads %d pages while moves keep up, and %d to count", quick, w.counter.pages)
	}
}
