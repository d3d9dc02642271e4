package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/machine"
)

// EndAtNewest completes a confirmed replay, and does nothing for any other action. The copies join the end of their lane,
// so in an ordered lane it enqueues a copy of the newest message of each key that would end at an older one. It counts
// those in applied.Besides. It is safe to repeat.
//
// It runs after the copies are committed, since until then a relay may send a newer message before them. Its own copies
// can be passed in the same way, so it looks at their keys again, until it finds nothing to add.
func (db *Database) EndAtNewest(ctx context.Context, applied *Applied) error {
	if applied.Action != Replay.Name {
		return nil
	}
	if err := db.endAtNewest(ctx, applied); err != nil {
		return fmt.Errorf("the messages are replayed, but an older message may now arrive last for some ordering keys: %w", err)
	}
	return nil
}

func (db *Database) endAtNewest(ctx context.Context, applied *Applied) error {
	lanes, err := db.replayedKeys(ctx, applied.ID)
	if err != nil {
		return err
	}
	for lane, keys := range sorted.Map(lanes) {
		for len(keys) > 0 {
			open, err := db.awaitProducers(ctx) // their messages may have lower ids than the copies
			if err != nil {
				return err
			}
			applied.Producers = max(applied.Producers, open)
			if keys, err = db.copyNewest(ctx, *applied.Act, lane, keys); err != nil {
				return err
			}
			applied.Besides += len(keys)
		}
	}
	return nil
}

// keyStarts has the id from which on the messages of a key matter, by monitor.MessageKey.
type keyStarts map[string]int64

// replayedKeys returns the keys that a replay has copied in ordered lanes, by lane.
func (db *Database) replayedKeys(ctx context.Context, operation int64) (map[string]keyStarts, error) {
	relays, err := home.Relays(ctx, db)
	if err != nil {
		return nil, err
	}
	lanes := map[string]keyStarts{}
	err = each(ctx, db, inspect.Filter{Act: operation, OldestFirst: true, Brief: true}, func(r *machine.Record) error {
		item := keyedItem{place: originalOf(r), source: deref(r.Source), key: deref(r.OrderKey)}
		order := db.orderOf(r.Exporter, relays)
		if order == machine.BestEffort || item.line(order) == "" {
			return nil
		}
		if lanes[r.Exporter] == nil {
			lanes[r.Exporter] = keyStarts{}
		}
		keys := lanes[r.Exporter]
		key := monitor.MessageKey(item.source, item.key)
		if start, known := keys[key]; !known || item.place < start {
			keys[key] = item.place
		}
		return nil
	})
	return lanes, err
}

// copyNewest copies the newest message of each key that would end at an older one, as a part of act. It returns those
// keys, each with the id of that message.
func (db *Database) copyNewest(ctx context.Context, act action.Act, lane string, keys keyStarts) (keyStarts, error) {
	purposes, err := purpose.Read(ctx, db, db.Settings)
	if err != nil {
		return nil, err
	}
	guard := replayDraft{lanes: purposes}
	by := machine.Operator{Actor: act.Actor, Reason: act.Reason}
	copied := keyStarts{}
	err = pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		if _, err := action.EnterAct(ctx, tx, act); err != nil { // first, so two who confirm at once take turns
			return err
		}
		ids, err := newestOfStaleKeys(ctx, tx, act.ID, lane, keys)
		if err != nil || len(ids) == 0 {
			return err
		}
		return inPages(ctx, tx, ids, func(page []*machine.Record) error {
			page = slices.DeleteFunc(page, func(r *machine.Record) bool { return guard.problem(r) != "" })
			if len(page) == 0 {
				return nil
			}
			for _, r := range page {
				copied[monitor.MessageKey(deref(r.Source), deref(r.OrderKey))] = r.ID
			}
			return replayAll(ctx, tx, page, act.ID, by)
		})
	})
	return copied, err
}

// newestOfStaleKeys returns the id of the newest message of each key that would end at an older one, in rising order.
// A copy of the operation counts even if it has failed: it waits for a person, and another would fail too.
func newestOfStaleKeys(ctx context.Context, db machine.DB, operation int64, lane string, keys keyStarts) ([]int64, error) {
	ownSuffix := fmt.Sprintf("~%d", operation) // see replayOf
	ends := map[string]keyEnd{}
	err := monitor.ReadKeyMessages(ctx, db, lane, keys, func(m monitor.KeyMessage) {
		if m.Stopped && !strings.HasSuffix(m.SubjectRef, ownSuffix) {
			return
		}
		ends[m.Key] = ends[m.Key].with(arrival{id: m.ID, place: originalByRef(m.ID, m.SubjectRef), firstAttempt: m.FirstAttempt})
	})
	var ids []int64
	for end := range maps.Values(ends) {
		if end.last.place < end.newest.place {
			ids = append(ids, end.newest.id)
		}
	}
	slices.Sort(ids)
	return ids, err
}

// arrival is a message, or a copy of one, that has arrived or is on its way.
type arrival struct {
	id           int64
	place        int64      // the id of its original
	firstAttempt *time.Time // nil if it has had none
}

func (a arrival) isCopy() bool { return a.place != a.id }

// passed reports whether a message was sent before a copy with a lower id, which wasn't committed yet.
func (a arrival) passed(earlier arrival) bool {
	if a.isCopy() || !earlier.isCopy() || a.firstAttempt == nil {
		return false
	}
	return earlier.firstAttempt == nil || a.firstAttempt.Before(*earlier.firstAttempt)
}

// keyEnd is the newest message of a key, and the one that arrives last.
type keyEnd struct{ newest, last arrival }

// with returns the end of the key after the item with the next higher id.
func (e keyEnd) with(next arrival) keyEnd {
	if next.place >= e.newest.place {
		e.newest = next
	}
	if !next.passed(e.last) {
		e.last = next
	}
	return e
}
