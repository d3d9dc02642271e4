package machine

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

// bookmark records where a lane's open items begin, so that searches can skip the settled items before them. While a
// long transaction holds an old snapshot, vacuum can't remove the entries of settled items from the partial indexes of
// open items. A search from the start of such an index would visit all those rows.
//
// Invariant: while weir.item_epoch() = epoch, each open item has an id >= floor, or is in heads, or waits behind one of
// heads in the same line.
//
// Settling an item never breaks the invariant, whichever relay does it. Two things could, and each has a guard:
//
//   - An item with a low id commits late. So floor moves past an id only after every transaction that may have taken
//     that id from the sequence has ended: see drawnIDs.
//   - An older item becomes open, or open again: by a requeue, a recovery, weir mend, a restore of rows, a crash or a
//     failover. Each of these changes the epoch before its effect is visible.
//
// EACH STATEMENT COMPARES THE EPOCH ITSELF, and searches from the start if the epoch has changed. So an outdated
// bookmark only costs time. A bookmark is immutable; MoveBookmark replaces it.
type bookmark struct {
	order Order
	epoch string
	floor int64
	heads []openItem // the open items below floor that wait for no other item, in id order
}

// The limits of a bookmark.
const (
	minFloor     = 200  // a lower floor would save too little to be worth a bookmark
	maxHeads     = 1000 // the floor stops at the first head that doesn't fit
	bookmarkPage = 2000 // how many open items above the floor one statement reads
	idsPerHead   = 50   // looking up one head costs as much as scanning this many settled items
)

// openItem is a row of the statement open_from_bookmark.
type openItem struct {
	id       int64
	inLine   bool
	source   string
	orderKey string
	lineHash int64
}

// bookmarkKeeper holds a lane's current bookmark.
type bookmarkKeeper struct {
	current atomic.Pointer[bookmark] // nil if there is none

	moving     sync.Mutex
	unfinished drawnIDs // the floor may move past these ids once their writers have ended
}

func (s *Store) keeper(exporter string) *bookmarkKeeper {
	keeper, known := s.bookmarks.Load(exporter)
	if !known {
		keeper, _ = s.bookmarks.LoadOrStore(exporter, &bookmarkKeeper{})
	}
	return keeper.(*bookmarkKeeper)
}

// bookmarkOf returns the bookmark of the claimer's lane, or nil if there is none for the claimer's Order.
func (s *Store) bookmarkOf(c Claimer) *bookmark {
	if b := s.keeper(c.Exporter).current.Load(); b != nil && b.order == c.Order {
		return b
	}
	return nil
}

// laneStatement is like statement, but starts the search at the lane's bookmark if there is one.
func (s *Store) laneStatement(c Claimer, part string, v variant, parameters []parameter) (sql string, args []any) {
	if c.HeadsEnd != 0 && c.Order.hasLines() {
		v.rest = true
		parameters = append(parameters, parameter{"heads_end", c.HeadsEnd})
	}
	if b := s.bookmarkOf(c); b != nil {
		return b.statement(part, v, parameters)
	}
	return statement(part, v, parameters)
}

func (b *bookmark) statement(part string, v variant, parameters []parameter) (sql string, args []any) {
	v.order = b.order
	v.bookmark = true
	return statement(part, v, append(parameters,
		parameter{"epoch", b.epoch},
		parameter{"floor", b.floor},
		parameter{"head_ids", idsOfOpen(b.heads)},
		parameter{"head_lines", column(b.heads, func(it *openItem) int64 { return it.lineHash })}))
}

func idsOfOpen(items []openItem) []int64 {
	return column(items, func(it *openItem) int64 { return it.id })
}

// drawnIDs is the result of weir.drawn_ids: the highest id that the sequence has issued, and who may still commit one.
type drawnIDs struct {
	epoch   string
	highest int64
	writers []string // the transactions that may still open an item with an id up to highest, in this epoch
}

// endedBy reports whether all of d's writers had ended by the time of a later reading. A prepared transaction can't be
// identified, so while one exists, any of the writers may still be running.
func (d drawnIDs) endedBy(later drawnIDs) bool {
	return !slices.ContainsFunc(later.writers, func(w string) bool { return w == "prepared" || slices.Contains(d.writers, w) })
}

// finalID records a new reading of the sequence. It returns an id up to which every item that will ever commit is
// already visible, or 0 if this reading proves no such id.
func (k *bookmarkKeeper) finalID(now drawnIDs) int64 {
	before := k.unfinished
	switch {
	case len(now.writers) == 0:
		k.unfinished = now
		return now.highest
	case before.epoch != now.epoch || before.highest > now.highest:
		k.unfinished = now
	case before.endedBy(now):
		k.unfinished = now
		return before.highest
	}
	return 0
}

// MoveBookmark records up to which id the lane's items are settled. The store and its copies then start their searches
// for open items there, so that a long transaction's snapshot doesn't slow them down. The results of the searches stay
// the same. Call it after every few hundred items, outside a transaction. If again is true, the bookmark may move further: call it again soon, even if no more items come.
func (s *Store) MoveBookmark(ctx context.Context, c Claimer) (again bool, err error) {
	keeper := s.keeper(c.Exporter)
	keeper.moving.Lock()
	defer keeper.moving.Unlock()
	var now drawnIDs
	err = fetch.Rows(ctx, s.db, "read the highest item id in use", `SELECT epoch, highest, writers FROM weir.drawn_ids()`).
		One(&now.epoch, &now.highest, &now.writers)
	if err != nil {
		return false, err
	}
	old := s.bookmarkOf(c)
	if old == nil || old.epoch != now.epoch || old.floor > now.highest+1 {
		keeper.current.Store(nil)
		old = &bookmark{order: c.Order, epoch: now.epoch}
	}
	floor := max(old.floor, keeper.finalID(now)+1)
	waits := floor <= old.floor+1 && now.highest-floor >= minFloor
	if floor < minFloor {
		return waits, nil
	}
	heads, unread, err := s.readHeads(ctx, c.Exporter, old)
	if errors.Is(err, errOtherEpoch) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	if unread != 0 {
		floor = min(floor, unread)
	}
	if len(heads) > maxHeads {
		floor = min(floor, heads[maxHeads].id)
	}
	heads = slices.DeleteFunc(heads, func(it openItem) bool { return it.id >= floor })
	keeper.current.Store(&bookmark{order: c.Order, epoch: now.epoch, floor: floor, heads: heads})
	return waits || floor == unread, nil
}

var errOtherEpoch = errors.New("the bookmark is of another epoch")

// readHeads returns the open items that are first in their line or belong to no line, in id order. If it couldn't read
// all open items, unread is the id at which the unread ones begin; otherwise unread is 0.
func (s *Store) readHeads(ctx context.Context, exporter string, b *bookmark) (heads []openItem, unread int64, err error) {
	sql, args := b.statement("open_from_bookmark", variant{}, []parameter{
		{"exporter", exporter},
		{"limit", bookmarkPage},
		{"head_in_line", column(b.heads, func(it *openItem) bool { return it.inLine })},
		{"head_sources", column(b.heads, func(it *openItem) string { return it.source })},
		{"head_keys", column(b.heads, func(it *openItem) string { return it.orderKey })},
	})
	open, err := fetch.Fields(fetch.Rows(ctx, s.db, "read the first open items", sql, args...), func(it *openItem) []any {
		return []any{&it.id, &it.inLine, &it.source, &it.orderKey, &it.lineHash}
	})
	if err != nil {
		return nil, 0, err
	}
	if len(open) == 0 {
		return nil, 0, errOtherEpoch
	}
	open = open[1:] // the first row only says that the bookmark is still valid
	if n := len(open); n >= bookmarkPage && open[n-bookmarkPage].id >= b.floor {
		unread = open[n-1].id + 1
	}
	return firstOfEachLine(b.order, open), unread, nil
}

// firstOfEachLine returns the open items that don't wait behind another item.
func firstOfEachLine(order Order, open []openItem) (heads []openItem) {
	type line struct{ source, orderKey string }
	seen := map[line]bool{}
	for _, it := range open {
		if it.inLine {
			var l line
			if order.hasLines() {
				l.source = it.source
			}
			if order == PerKey {
				l.orderKey = it.orderKey
			}
			if seen[l] {
				continue
			}
			seen[l] = true
		}
		heads = append(heads, it)
	}
	return heads
}

// Heads returns the values of Claimer.Heads and Claimer.HeadsEnd for a sweep that begins now. ids is nil if the lane
// has no bookmark, or if a scan is cheaper than looking up each head. If outdated is true, calling MoveBookmark may
// help.
func (s *Store) Heads(ctx context.Context, c Claimer) (ids []int64, end int64, outdated bool, err error) {
	b := s.bookmarkOf(c)
	if b == nil {
		return nil, 0, false, nil
	}
	full := len(b.heads) == maxHeads
	if full && !b.hasOldHead() {
		return nil, 0, true, nil
	}
	heads, unread, err := s.readHeads(ctx, c.Exporter, b)
	// If an object is missing or forbidden (SQLSTATE class 42), claims that use the bookmark would fail too.
	const missingOrForbidden = "42"
	switch {
	case errors.Is(err, errOtherEpoch), pgerr.Is(err, missingOrForbidden):
		s.keeper(c.Exporter).current.CompareAndSwap(b, nil)
		return nil, 0, true, nil
	case err != nil:
		return nil, 0, false, err
	case c.Order == StopTheLine: // a replacement item may have to be sent before the first open item
		return nil, 0, unread != 0, nil
	case unread == 0:
		return idsOfOpen(heads), 0, full, nil
	case !b.hasOldHead():
		return nil, 0, true, nil
	}
	return idsOfOpen(heads), unread, true, nil
}

// hasOldHead reports whether the first head is so far below the floor that looking up each head is cheaper than
// scanning the settled items in between.
func (b *bookmark) hasOldHead() bool {
	return len(b.heads) > 0 && b.floor-b.heads[0].id > idsPerHead*int64(len(b.heads))
}

// CheckBookmark drops the lane's bookmark if searches that use it would miss an open item, and reports whether it did.
// That can only happen if a producer chose an item's id itself, if the id sequence was set back, or if an item was
// written while weir's triggers were off. It also drops a bookmark whose epoch is over.
func (s *Store) CheckBookmark(ctx context.Context, c Claimer) (dropped bool, err error) {
	b := s.bookmarkOf(c)
	if b == nil {
		return false, nil
	}
	sql, args := b.statement("bookmark_is_right", variant{}, []parameter{{"exporter", c.Exporter}})
	right, err := fetch.Value[bool](ctx, s.db, "check the id from which weir searches for unsent items", sql, args...)
	if err != nil || right {
		return false, err
	}
	keeper := s.keeper(c.Exporter)
	keeper.moving.Lock()
	defer keeper.moving.Unlock()
	keeper.current.Store(nil)
	return true, nil
}

// lanesFrom returns the SQL of a derived table e (name, start), and the argument for its $1. The table has a row for
// each exporter, and that exporter has no open item with an id below start.
func (s *Store) lanesFrom(exporters ...string) (sql string, arg any) {
	type lane struct {
		Name  string `json:"name"`
		Epoch string `json:"epoch"`
		Start int64  `json:"start"`
	}
	sql = `(SELECT name, start FROM json_to_recordset($1::text::json) AS l (name text, start bigint)) e`
	lanes := make([]lane, len(exporters))
	for i, name := range exporters {
		lanes[i].Name = name
		b := s.keeper(name).current.Load()
		if b == nil {
			lanes[i].Start = s.starts[name]
			continue
		}
		lanes[i].Epoch = b.epoch
		lanes[i].Start = b.floor
		if len(b.heads) > 0 {
			lanes[i].Start = b.heads[0].id
		}
		// weir.item_epoch() is called only if there is a bookmark. Only relays have bookmarks, and only they may call
		// it.
		sql = `(SELECT name, CASE WHEN epoch = (SELECT weir.item_epoch()) THEN start ELSE 0 END AS start
                  FROM json_to_recordset($1::text::json) AS l (name text, epoch text, start bigint)) e`
	}
	text, _ := json.Marshal(lanes) // strings and numbers can't fail
	return sql, string(text)
}
