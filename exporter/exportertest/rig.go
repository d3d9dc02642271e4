package exportertest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/machine"
)

// rig is an exporter that reaches its destination through a proxy.
type rig struct {
	Destination
	proxy  *proxy.Proxy
	sent   chan struct{} // gets a value when the exporter has sent something
	export exporter.Exporter
	limits exporter.Limits
}

func newRig(t *testing.T, d Destination) *rig {
	p, err := proxy.New(d.Address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	r := &rig{Destination: d, proxy: p, sent: make(chan struct{}, 1)}
	p.Gate(proxy.ToServer, func() { wait.Wake(r.sent) })
	if r.Payload == nil {
		r.Payload = func(n int) string { return fmt.Sprintf(`{"n": %d}`, n) }
	}
	r.export = r.New(t, p.Address())
	r.limits = r.export.Limits()
	if _, keyed := r.export.(exporter.Keyed); keyed {
		r.limits.Batch = 1 // as in a relay
	}
	if r.limits.Concurrency < 1 || r.limits.Batch < 1 || r.limits.Timeout <= 0 || r.limits.Rate < 0 {
		t.Fatalf("limits: got %+v", r.limits)
	}
	t.Cleanup(func() { r.close(t) })
	return r
}

// close closes the exporter, if it can be closed.
func (r *rig) close(t *testing.T) {
	if err := exporter.Close(r.export); err != nil {
		t.Errorf("close: %v", err)
	}
}

// number makes items differ, also between tests that share a destination.
var number atomic.Int64

// items returns n new items with valid payloads.
func (r *rig) items(n int) []machine.Item {
	all := make([]machine.Item, n)
	for i := range all {
		k := int(number.Add(1))
		all[i] = r.item(r.Payload(k))
	}
	return all
}

// item returns a new item as a relay claims it for the first time.
func (r *rig) item(payload string) machine.Item {
	k, now := number.Add(1), time.Now()
	return machine.Item{
		ID: k, Token: 1, Attempts: 1, FirstAttempt: true, ClaimedAt: now, InsertedAt: now,
		Exporter: "lane", TenantKey: fmt.Sprintf("tenant-%d", k), SubjectKind: "usage", SubjectRef: fmt.Sprintf("subject:%d", k),
		Mode: "test", MappingVersion: "1", Identity: sha256.Sum256(fmt.Append(nil, now.UnixNano(), k)), Payload: []byte(payload),
		Source: "source", OrderKey: fmt.Sprintf("key-%d", k), Traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
	}
}

// deliver delivers items, and checks what holds for every outcome.
func (r *rig) deliver(ctx context.Context, t *testing.T, items ...machine.Item) []exporter.Outcome {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, r.limits.Timeout)
	defer cancel()
	got := r.export.Deliver(ctx, items)
	if len(got) != len(items) {
		t.Errorf("got %d outcomes for %d items", len(got), len(items))
		return make([]exporter.Outcome, len(items))
	}
	for _, o := range got {
		switch {
		case o.Kind < exporter.Accepted || o.Kind > exporter.Quarantined:
			t.Errorf("outcome without a kind: %+v", o)
		case o.Kind != exporter.Accepted && (o.Ref != "" || o.Code == ""):
			t.Errorf("need a code and no ref: %+v", o)
		case o.Kind != exporter.Retry && (o.After != 0 || o.Cost != machine.Counted):
			t.Errorf("only a retry has After and Cost: %+v", o)
		case strings.ContainsAny(o.Code+o.Detail, "\r\n\x00"):
			t.Errorf("need one line: %q %q", o.Code, o.Detail)
		case r.Secret != "" && strings.Contains(fmt.Sprintf("%+v", o), r.Secret):
			t.Errorf("%s: the outcome has the secret in it", o.Code)
		}
	}
	return got
}

// again is the item as the next claim returns it.
func again(item machine.Item, last exporter.Outcome) machine.Item {
	item.Token++
	item.ClaimedAt = time.Now()
	if last.Cost != machine.Unsent {
		item.Attempts++
		item.FirstAttempt = false
	}
	return item
}

// accept delivers items until all are accepted, as a relay does, but with shorter delays.
func (r *rig) accept(t *testing.T, items ...machine.Item) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for len(items) > 0 {
		n := min(len(items), r.limits.Batch)
		var open []machine.Item
		var last exporter.Outcome
		for i, o := range r.deliver(ctx, t, items[:n]...) {
			switch o.Kind {
			case exporter.Accepted:
			case exporter.Retry:
				open, last = append(open, again(items[i], o)), o
			default:
				t.Errorf("item %d: got %+v, want it accepted", items[i].ID, o)
			}
		}
		items = append(open, items[n:]...)
		if len(open) > 0 && wait.For(ctx, min(cmp.Or(last.After, 20*time.Millisecond), 100*time.Millisecond)) != nil {
			t.Errorf("%d items aren't accepted after %v: the last outcome is %+v", len(items), patience, last)
			return
		}
	}
}

// expect waits until each item has arrived. It must have arrived once, or, if it was repeated and the destination doesn't
// deduplicate, up to most times.
func (r *rig) expect(t *testing.T, most int, items ...machine.Item) {
	t.Helper()
	if r.Dedupes {
		most = 1
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var missing int
	err := wait.Until(ctx, 10*time.Millisecond, func() (bool, error) {
		missing = 0
		for i := range items {
			n := r.Arrived(items[i].Identifier())
			if n == 0 {
				missing++
			}
			if n > most {
				return false, fmt.Errorf("item %d took effect %d times, want at most %d", items[i].ID, n, most)
			}
		}
		return missing == 0, nil
	})
	if err != nil {
		t.Errorf("%v; %d of %d items are missing", err, missing, len(items))
	}
}

// absent reports items that have arrived.
func (r *rig) absent(t *testing.T, items ...machine.Item) {
	t.Helper()
	marker := r.items(1) // what was sent before it has arrived when it has
	r.accept(t, marker...)
	r.expect(t, 1, marker...)
	for i := range items {
		if n := r.Arrived(items[i].Identifier()); n > 0 {
			t.Errorf("item %d has arrived %d times, want 0", items[i].ID, n)
		}
	}
}

// reopen makes the proxy take connections again.
func (r *rig) reopen(t *testing.T) {
	t.Helper()
	if err := r.proxy.Reopen(); err != nil {
		t.Fatal(err)
	}
}
