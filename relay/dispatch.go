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
// limit, and only for Pass: other claims return no more items than there are tokens.
func (l *lane) dispatch(ctx context.Context, c claimed) {
	now := time.Now()
	l.flow.Claimed(c.items)
	l.observers.emit(claimEnded{c.items, c.woken, c.swept, l.store.Policy(), Interval{l.claimedAt(c.lease), now}})
	ready := c.items[:0]
	for _, it := range c.items {
		if it.Unread {
			l.handBack(it, c.probe, 0, "the payloads before it fill the relay's memory")
			continue
		}
		if o, held := l.old.holds(&it); held {
			l.notSent(it, c.probe, o)
			continue
		}
		if why := it.Exhausted(l.store.Policy()); why != "" {
			l.notSent(it, c.probe, exhausted(why))
			continue
		}
		ready = append(ready, it)
	}
	l.observers.emit(itemsReady{ready, c.commit, now})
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

// sendAlone sends items in one call, without waiting for others.
func (l *lane) sendAlone(ctx context.Context, items []machine.Item, on lease) {
	l.flow.TakeSlot()
	l.token(ctx)
	crash.Go(func() {
		l.finish(items, l.call(ctx, "", items, on))
		l.flow.FreeSlot()
	})
}

// sendKeyed sends an item, unless another one with its key is in flight. Then it waits for that one, or is handed back.
func (l *lane) sendKeyed(ctx context.Context, h claimedItem) {
	key := l.keyOf(&h.item)
	if !l.admits(key, &h) {
		return
	}
	if key == "" {
		l.sendAlone(ctx, []machine.Item{h.item}, h.lease)
		return
	}
	switch first, back := l.waiting.join(key, h, l.flow.Usual()); {
	case first:
		l.flow.TakeSlot()
		l.token(ctx)
		crash.Go(func() { l.sendQueue(ctx, key, h) })
	case back > 0:
		l.deferred = max(l.deferred, back)
		l.handBack(h.item, h.probe, back, "others with its key are in flight")
	default:
		l.token(ctx)
	}
}

// sendQueue sends the items of one key, one after the other, until none waits. They use only one slot, so a busy key
// leaves the others to other keys. After a failure, or if the lane is paused, the waiting items are handed back.
func (l *lane) sendQueue(ctx context.Context, key string, next claimedItem) {
	for more := true; more; {
		start := time.Now()
		items := []machine.Item{next.item}
		outcomes := l.call(ctx, key, items, next.lease)
		l.finish(items, outcomes)
		took := time.Since(start)
		paused, _ := l.flow.Paused(time.Now())
		yields := !next.pass && (paused != "" || failed(&outcomes[0]))
		for next, more = l.waiting.next(key, took); more; next, more = l.waiting.next(key, took) {
			if yields {
				l.handBack(next.item, next.probe, 0, "the call before it has failed, or the lane is paused")
			} else if l.admits(key, &next) {
				break
			}
		}
	}
	l.flow.FreeSlot()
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
		l.handBack(h.item, h.probe, wait, "the provider fails for its key")
	}
	return wait == 0
}

// token waits for a token of the rate limit.
func (l *lane) token(ctx context.Context) {
	if d := time.Until(l.flow.Token(time.Now())); d > 0 {
		wait(ctx, d)
	}
}

// handBack undoes the claim of an item that wasn't sent.
func (l *lane) handBack(it machine.Item, probe bool, delay time.Duration, why string) {
	l.notSent(it, probe, handedBack(delay, why))
}

// notSent settles an item without a call. probe reports whether it was to be the breaker's probe.
func (l *lane) notSent(it machine.Item, probe bool, o exporter.Outcome) {
	if probe {
		l.flow.CancelProbe()
	}
	l.finish([]machine.Item{it}, []exporter.Outcome{o})
}

// finish passes outcomes on to settle.
func (l *lane) finish(items []machine.Item, outcomes []exporter.Outcome) {
	l.settling.add(items, outcomes)
	l.flow.Done(items)
}

// handBackWaiting hands back the items that wait for others with their keys. Calls in flight continue.
func (l *lane) handBackWaiting() {
	for _, h := range l.waiting.drain() {
		l.handBack(h.item, h.probe, 0, "the relay is shutting down")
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
