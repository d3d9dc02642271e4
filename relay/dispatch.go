package relay

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/machine"
)

// dispatch sends claimed items, in a goroutine for each call, or for each key. It waits only for tokens of the rate
// limit, and only for Pass, or if a run has taken them: other claims begin no more calls than there are tokens.
func (l *lane) dispatch(ctx context.Context, c claimed) {
	now := time.Now()
	l.flow.Claimed(c.items)
	l.swept.add(&c, l.queue)
	l.observers.emit(claimEnded{c.items, c.woken, c.swept, l.spent, Interval{l.claimedAt(c.lease), now}})
	ready := c.items[:0]
	for i := range c.items {
		it := &c.items[i]                     // a copy would be made on the heap
		if it.Unread && !l.unrepeatable(it) { // once it is handed back, nothing says that its lease had expired
			l.notSent(*it, c.probe, handedBack(0, "the payloads before it fill the relay's memory"))
			continue
		}
		if o, held := l.old.Holds(it); held && !l.unrepeatable(it) {
			l.notSent(*it, c.probe, o)
			continue
		}
		if why := l.spent(it); why != "" {
			l.notSent(*it, c.probe, exhausted(why))
			continue
		}
		ready = append(ready, *it)
	}
	l.observers.emit(itemsReady{ready, c.commit, now})
	ready, c.runs = l.link(ready, now)
	if l.key != nil {
		for _, it := range ready {
			l.sendKeyed(ctx, claimedItem{c.lease, it})
		}
		return
	}
	for batch := range slices.Chunk(ready, l.limits.Batch) {
		l.sendAlone(ctx, batch, c.lease)
	}
}

// unrepeatable reports whether an item may have arrived at a receiver that doesn't ignore repeats.
func (l *lane) unrepeatable(it *machine.Item) bool { return l.limits.Once && it.TakenOver }

// spent returns why a claimed item must not be sent, or "".
func (l *lane) spent(it *machine.Item) string {
	if l.unrepeatable(it) {
		return "repeat is false"
	}
	return it.Exhausted(l.store.Policy())
}

// sendAlone sends items in one call, without waiting for others, and then the rest of their runs.
func (l *lane) sendAlone(ctx context.Context, items []machine.Item, on lease) {
	l.flow.TakeSlot()
	l.token(ctx)
	crash.Go(func() {
		for {
			batch := l.deepen(items, on.runs)
			if items = l.conclude(batch, l.call(ctx, "", batch, on), on.runs); len(items) == 0 {
				break
			}
			l.token(ctx)
		}
		l.flow.FreeSlot()
	})
}

// sendKeyed sends an item, unless another one with its key is in flight. Then it waits for that one, or is handed back.
func (l *lane) sendKeyed(ctx context.Context, h claimedItem) {
	if key, first := l.lineUp(ctx, h); first {
		l.flow.TakeSlot()
		crash.Go(func() { l.sendQueue(ctx, keyedItem{key, h}) })
	}
}

// keyedItem is an item whose turn it is, and its key.
type keyedItem struct {
	key string
	claimedItem
}

// lineUp reports whether the caller is to send an item. If not, it waits for another with its key, or was handed back.
func (l *lane) lineUp(ctx context.Context, h claimedItem) (key string, first bool) {
	key = l.keyOf(&h.item)
	if !l.admits(key, &h) {
		return key, false
	}
	var back time.Duration
	if first = key == ""; !first {
		first, back = l.waiting.join(key, h, l.flow.Usual())
	}
	switch {
	case back == 0:
		l.token(ctx)
		return key, first
	case h.item.Follows == 0:
		l.deferred = max(l.deferred, back)
	default:
		back = 0 // its next claim finds its delay
	}
	l.handBack(h, back, "others with its key are in flight")
	return key, false
}

// sendQueue sends an item, and one after the other those that get their turn by that: the next of its key, and the next
// of its run. They use only one slot, so a busy key leaves the others to other keys. After a failure, or if the lane is
// paused, the waiting items are handed back.
func (l *lane) sendQueue(ctx context.Context, first keyedItem) {
	for turns := append(make([]keyedItem, 0, 2), first); len(turns) > 0; turns = slices.Delete(turns, 0, 1) {
		sent, start := turns[0], time.Now()
		items := []machine.Item{sent.item}
		outcomes := l.call(ctx, sent.key, items, sent.lease)
		followers := l.conclude(items, outcomes, sent.runs)
		if sent.key != "" {
			paused, _ := l.flow.Paused(time.Now())
			yields := !sent.pass && (paused != "" || failed(&outcomes[0]))
			if next, more := l.nextOfKey(sent.key, time.Since(start), yields); more {
				turns = append(turns, keyedItem{sent.key, next})
			}
		}
		for _, it := range followers {
			h := claimedItem{sent.lease, it}
			if key, first := l.lineUp(ctx, h); first {
				turns = append(turns, keyedItem{key, h})
			}
		}
	}
	l.flow.FreeSlot()
}

// nextOfKey returns the next item of a key that may be sent, after a call that took so long. If the key yields, it hands
// back all that wait.
func (l *lane) nextOfKey(key string, took time.Duration, yields bool) (next claimedItem, more bool) {
	for next, more = l.waiting.next(key, took); more; next, more = l.waiting.next(key, took) {
		if yields {
			l.handBack(next, 0, "the call before it has failed, or the lane is paused")
		} else if l.admits(key, &next) {
			break
		}
	}
	return next, more
}

// admits reports whether an item of key may be sent now. If the provider fails for the key, it hands the item back.
func (l *lane) admits(key string, h *claimedItem) bool {
	if h.pass {
		return true
	}
	admit := l.flow.Admit
	if h.probe {
		admit = l.flow.Asked
	}
	wait := admit(key, time.Now())
	if wait > 0 {
		l.handBack(*h, wait, "the provider fails for its key")
	}
	return wait == 0
}

// token waits for a token of the rate limit.
func (l *lane) token(ctx context.Context) {
	if d := time.Until(l.flow.Token(time.Now())); d > 0 {
		wait(ctx, d)
	}
}

// handBack undoes the claim of an item that wasn't sent, and of the rest of its run.
func (l *lane) handBack(h claimedItem, delay time.Duration, why string) {
	l.notSent(h.item, h.probe, handedBack(delay, why))
	l.handBackBehind(h.appendBehind(nil, &h.item), why)
}

// notSent settles an item without a call. probe reports whether it was to be the breaker's probe.
func (l *lane) notSent(it machine.Item, probe bool, o exporter.Outcome) {
	if probe {
		l.flow.CancelProbe()
	}
	l.finish([]machine.Item{it}, []exporter.Outcome{o})
}

// handBackWaiting hands back the items that wait for others with their keys. Calls in flight continue.
func (l *lane) handBackWaiting() {
	for _, h := range l.waiting.drain() {
		l.handBack(h, 0, "the relay is shutting down")
	}
}

// waitIdle waits until nothing is in flight. If ctx ends first, an exporter hasn't returned by its deadline.
func (l *lane) waitIdle(ctx context.Context) {
	for {
		held, _ := l.flow.Held()
		if held == 0 {
			return
		}
		select {
		case <-l.flow.Freed:
		case <-ctx.Done():
			l.unsettled.Add(int64(held))
			l.log.Error("calls still open at shutdown", "items", held, "hint", "these items are sent again after their leases have expired, under the same identifiers")
			return
		}
	}
}
