package stripe

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
)

// Which Idempotency-Key follows which response. The test shows the key's generation.
func TestIdempotencyKey(t *testing.T) {
	lost := cuts("", true)
	failed := responds(500, refusal("", "An unknown error occurred"))
	limited := responds(429, refusal("rate_limit", "slow down"))
	inUse := responds(409, refusal("idempotency_key_in_use", "another request"))
	unfit := responds(400, refusal("", "Something new."))
	silent := func(_ http.ResponseWriter, r *http.Request) { hang(r) }
	unreadable, proxied, forbidden := responds(200, html), responds(502, html), responds(403, refusal("", "no permission"))
	tests := []struct {
		name    string
		answers []http.HandlerFunc // of the attempts, whose claims have the tokens 1, 2, 3…
		want    string
	}{
		{"a lost answer repeats", []http.HandlerFunc{lost, lost, lost}, "1 1 1"},
		{"through 409 and 429", []http.HandlerFunc{lost, inUse, limited, lost, lost}, "1 1 1 1 1"},
		{"so does one that came too late", []http.HandlerFunc{silent, lost}, "1 1"},
		{"so does one that can't be read", []http.HandlerFunc{unreadable, proxied, forbidden, lost}, "1 1 1 1"},
		{"until an answer", []http.HandlerFunc{lost, failed, lost, lost}, "1 1 3 3"},
		{"a 5xx renews", []http.HandlerFunc{failed, failed, failed}, "1 2 3"},
		{"a refusal renews", []http.HandlerFunc{unfit, unfit}, "1 2"},
		{"429 alone doesn't matter", []http.HandlerFunc{limited, limited}, "1 2"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var mu sync.Mutex
			var keys []string
			server := newServer(t, func(w http.ResponseWriter, r *http.Request) {
				mu.Lock()
				n := len(keys)
				keys = append(keys, r.Header.Get("Idempotency-Key"))
				mu.Unlock()
				tt.answers[n](w, r)
			})
			e := newExporter(t, server.URL, func(c *Config) { c.Timeout = time.Second })
			item := newItem(tt.name)
			var got []string
			for range tt.answers {
				deliverOne(t, e, item)
				item = again(item)
			}
			mu.Lock()
			defer mu.Unlock()
			for _, key := range keys {
				generation, ok := strings.CutPrefix(key, item.Identifier()+"-")
				if !ok {
					t.Errorf("key %q doesn't start with the identifier", key)
				}
				got = append(got, generation)
			}
			if !slices.Equal(got, strings.Fields(tt.want)) {
				t.Errorf("generations %v, want %s", got, tt.want)
			}
		})
	}
}

// A caller that gives up, as at a shutdown, leaves a request behind.
func TestIdempotencyKeyAfterGivingUp(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	server := newServer(t, func(_ http.ResponseWriter, r *http.Request) { cancel(); hang(r) })
	e := newExporter(t, server.URL, nil)
	item := newItem("x")
	if o := e.Deliver(ctx, []machine.Item{item}); o[0].Code != "cancelled" {
		t.Fatalf("outcome %+v", o[0])
	}
	item = again(item)
	if got, want := e.generations.key(&item, "x"), "x-1"; got != want {
		t.Errorf("key %q, want %q", got, want)
	}
}

// Stripe would replay a response that weir never got, instead of taking the event that weir recover sends again.
func TestClearedItemGetsANewIdempotencyKey(t *testing.T) {
	keys := make(chan string, 3)
	server := newServer(t, func(w http.ResponseWriter, r *http.Request) {
		keys <- r.Header.Get("Idempotency-Key")
		cuts("", true)(w, r)
	})
	e := newExporter(t, server.URL, nil)
	item := newItem("x")
	deliverOne(t, e, item)
	item = again(item)
	item.ClearedAt = time.Now()
	deliverOne(t, e, item)
	deliverOne(t, e, again(item))
	if lost, recovered, retried := <-keys, <-keys, <-keys; recovered == lost || retried != recovered {
		t.Errorf("the keys are %s, %s and %s", lost, recovered, retried)
	}
}

func TestGenerationsAreBounded(t *testing.T) {
	g := newGenerations()
	g.limit = 3
	for i := range 10 {
		item := newItem(fmt.Sprint(i))
		g.settle(&item, same)
		if len(g.open) > g.limit {
			t.Fatalf("%d remembered, limit %d", len(g.open), g.limit)
		}
	}
	last := newItem("9")
	if key := g.key(&machine.Item{Identity: last.Identity, Token: 5}, "x"); key != "x-1" {
		t.Errorf("key %q: the latest must be remembered", key)
	}
}
