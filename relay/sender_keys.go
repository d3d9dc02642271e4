package relay

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
)

// Some providers take one call at a time for each key, such as a customer. This file sends the items of a key one after
// the other.

// keyed reports whether the exporter gives items keys.
func (s *sender) keyed() bool { return s.key != nil }

// keyOf returns the exporter's key of an item. If the exporter panics, it returns "", and sending the item will show
// the panic.
func (s *sender) keyOf(it *machine.Item) (key string) {
	if !s.keyed() {
		return ""
	}
	defer func() {
		if recover() != nil {
			key = ""
		}
	}()
	return s.key(it)
}

// claimedItem is a single item and its lease.
type claimedItem struct {
	lease
	item machine.Item
}

// keyedItem is an item that may be sent now, and its key.
type keyedItem struct {
	key string
	claimedItem
}

// sendByKey sends each item, unless another item with its key is in flight. In that case the item is queued, or handed
// back if the key's queue is full. sendByKey returns the longest delay of the items that it handed back for that
// reason. ahead is the number of items, at the end of items, that have no slots yet: see sender_ahead.go.
func (s *sender) sendByKey(ctx context.Context, items []machine.Item, on lease, ahead int) (deferred time.Duration) {
	withSlots := len(items) - ahead
	until := time.Now().Add(slotWait)
	for i, it := range items {
		h := claimedItem{lease: on, item: it}
		if i >= withSlots && !s.awaitSlot(ctx, until) {
			s.handBack(h, 0, "not sent yet, because earlier calls failed or were slow")
			continue
		}
		key, first, delay := s.admitOrQueue(ctx, h)
		deferred = max(deferred, delay)
		if first {
			s.flow.TakeSlot()
			crash.Go(func() { s.sendKey(ctx, keyedItem{key: key, claimedItem: h}) })
		}
	}
	return deferred
}

// admitOrQueue reports whether the caller should send an item now. If not, admitOrQueue has queued the item behind its
// key, or handed it back. deferred is the item's delay if it was handed back because its key's queue is full.
func (s *sender) admitOrQueue(ctx context.Context, h claimedItem) (key string, first bool, deferred time.Duration) {
	key = s.keyOf(&h.item)
	if !s.admits(key, &h) {
		return key, false, 0
	}
	first = true
	if key != "" {
		first, deferred = s.keys.join(key, h, s.flow.Usual())
	}
	if deferred == 0 {
		s.awaitToken(ctx)
		return key, first, 0
	}
	if h.item.Follows != 0 {
		deferred = 0 // the item is in a run; its delay is worked out at its next claim
	}
	s.handBack(h, deferred, "not sent yet, because other items of this customer or ordering key were being sent")
	return key, false, deferred
}

// sendKey sends an item, and then, one at a time, the items that were waiting for it: the next in its key's queue, and
// the next in its run. They all use one slot, so a busy key leaves the other slots to other keys. After a failure, or
// if the lane is paused, the waiting items are handed back.
func (s *sender) sendKey(ctx context.Context, first keyedItem) {
	defer s.flow.FreeSlot()
	for ready := append(make([]keyedItem, 0, 2), first); len(ready) > 0; ready = slices.Delete(ready, 0, 1) {
		sent := ready[0]
		began := time.Now()
		items := []machine.Item{sent.item}
		outcomes := s.call(ctx, sent.key, items, sent.lease)
		followers := s.conclude(items, outcomes, sent.runs)
		if sent.key != "" {
			paused, _ := s.flow.Paused(time.Now())
			fails := failed(&outcomes[0])
			if outcomes[0].Health == exporter.Busy && s.flow.Collides(sent.key) {
				fails = false
				// Another client has a call in flight for this key. Wait, or the next item would collide with it too.
				if s.keys.waits(sent.key) {
					wait(ctx, min(outcomes[0].After, schedule.FirstPause))
				}
			}
			yields := !sent.pass && (paused != "" || fails)
			if next, more := s.nextOfKey(sent.key, time.Since(began), yields); more {
				ready = append(ready, keyedItem{key: sent.key, claimedItem: next})
			}
		}
		for _, it := range followers {
			h := claimedItem{lease: sent.lease, item: it}
			if key, first, _ := s.admitOrQueue(ctx, h); first {
				ready = append(ready, keyedItem{key: key, claimedItem: h})
			}
		}
	}
}

// nextOfKey returns the next item of a key that may be sent. took is the duration of the key's last call. If yields is
// set, nextOfKey hands back all of the key's queued items instead.
func (s *sender) nextOfKey(key string, took time.Duration, yields bool) (_ claimedItem, more bool) {
	for {
		next, more := s.keys.next(key, took)
		switch {
		case !more:
			return claimedItem{}, false
		case yields:
			s.handBack(next, 0, "not sent yet, because the previous call failed, or the lane can't send")
		case s.admits(key, &next):
			return next, true
		}
	}
}

// admits reports whether an item of key may be sent now. If the provider fails for the key, it hands the item back.
func (s *sender) admits(key string, h *claimedItem) bool {
	if h.pass {
		return true
	}
	delay := s.flow.Asked(key, h.item.TenantKey, time.Now())
	if delay == 0 && !h.probe {
		delay = s.flow.Admit(key, time.Now())
	}
	if delay > 0 {
		s.handBack(*h, delay, "not sent yet, because calls for this customer, ordering key or tenant keep failing")
	}
	return delay == 0
}

// handBack undoes the claim of an item that wasn't sent, and of the rest of its run.
func (s *sender) handBack(h claimedItem, delay time.Duration, why string) {
	s.finishUnsent(h.item, handedBack(delay, why))
	s.handBackBehind(h.appendBehind(nil, &h.item), why)
}
