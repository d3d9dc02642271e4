package metronome

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/machine"
)

// newItems returns n items, of which Metronome refuses those at the places bad.
func newItems(n int, bad ...int) []machine.Item {
	items := make([]machine.Item, n)
	for i := range items {
		meter := "tokens"
		if slices.Contains(bad, i) {
			meter = sandbox.Refused
		}
		items[i] = machine.Item{
			FirstAttempt: true, ClaimedAt: time.Now(), SubjectKind: "usage", Mode: "test", Identity: [32]byte{byte(i)}, Payload: []byte(usage(meter, i)),
		}
	}
	return items
}

func TestEvent(t *testing.T) {
	bodies := make(chan []byte, 1)
	e := connect(t, serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- body
	})))
	items := newItems(1)
	items[0].ClaimedAt = time.Date(2026, 4, 3, 0, 0, 0, 0, time.UTC)
	items[0].Payload = []byte(`{"customer": "a@example.com", "meter": "tokens", "value": -1.23456789012345e3, "timestamp": "2026-03-01T13:00:00.9+01:00",
		"dimensions": {"model": "large"}, "original": "weir_1", "original_state": "billed", "note": "for people"}`)
	if o := e.Deliver(t.Context(), items)[0]; o.Kind != exporter.Accepted {
		t.Fatalf("got %+v", o)
	}
	want := `[{"transaction_id":"` + items[0].Identifier() + `","customer_id":"a@example.com","event_type":"tokens",` +
		`"timestamp":"2026-03-01T12:00:00Z","properties":{"model":"large","value":"-1234.56789012345"}}]`
	if got := string(<-bodies); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// An item that can't be sent is quarantined, or uncertain if it may have arrived earlier. Its neighbours go on.
func TestUnfitItems(t *testing.T) {
	with := func(field string) func(*machine.Item) { // the last of two equal keys counts
		return func(it *machine.Item) { it.Payload = fmt.Appendf(it.Payload[:len(it.Payload)-1], ", %s}", field) }
	}
	for _, tt := range []struct {
		code   string
		change func(*machine.Item)
	}{
		{"mode_mismatch", func(it *machine.Item) { it.Mode = "live" }},
		{"account_mismatch", func(it *machine.Item) { it.Account = "acct_1" }},
		{"cancel_unsupported", func(it *machine.Item) { it.SubjectKind = "adjustment" }},
		{"cancel_unsupported", with(`"cancel": "weir_1"`)},
		{"attribution_unresolved", with(`"attribution": "unresolved"`)},
		{"original_unchecked", with(`"original": "weir_1"`)},
		{"original_ineligible", with(`"original": "weir_1", "original_state": "rejected"`)},
		{"no_meter", with(`"meter": null, "feature": "chat"`)},
		{"no_customer", with(`"customer": null`)},
		{"invalid_value", with(`"value": "many"`)},
		{"dimensions_invalid", with(`"dimensions": {"value": "1000"}`)},
		{"timestamp_window", func(it *machine.Item) { it.ClaimedAt = it.ClaimedAt.Add(34 * 24 * time.Hour) }},
		{"timestamp_window", func(it *machine.Item) { it.ClaimedAt = it.ClaimedAt.Add(-24 * time.Hour) }},
	} {
		t.Run(tt.code, func(t *testing.T) {
			api := sandbox.New(sandbox.Config{})
			e, items := connect(t, serve(t, api)), newItems(3)
			tt.change(&items[0])
			tt.change(&items[2])
			items[2].FirstAttempt = false
			got := e.Deliver(t.Context(), items)
			if got[0].Kind != exporter.Quarantined || got[0].Code != tt.code || got[1].Kind != exporter.Accepted || got[2].Kind != exporter.Uncertain {
				t.Errorf("got %+v", got)
			}
			if events := api.Events(); len(events) != 1 || events[items[1].Identifier()].Properties["value"] != "1" {
				t.Errorf("Metronome has %+v", events)
			}
			if !slices.Contains(e.Codes(), tt.code) {
				t.Error("metrics don't know the code")
			}
		})
	}
}

func TestOnlyBadEventsAreRejected(t *testing.T) {
	for _, bad := range [][]int{{}, {0}, {99}, {49, 50}, {3, 41, 42, 77}} {
		api, calls := sandbox.New(sandbox.Config{}), new(atomic.Int32)
		e := connect(t, serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			calls.Add(1)
			api.ServeHTTP(w, r)
		})))
		items := newItems(100, bad...)
		items[77].FirstAttempt = false
		for i, o := range e.Deliver(t.Context(), items) {
			want := exporter.Accepted
			if slices.Contains(bad, i) {
				want = map[bool]exporter.Kind{true: exporter.Rejected, false: exporter.Uncertain}[items[i].FirstAttempt]
			}
			if _, stored := api.Events()[items[i].Identifier()]; o.Kind != want || stored != (want == exporter.Accepted) {
				t.Errorf("bad %v: item %d: got %+v, want %v; stored: %t", bad, i, o, want, stored)
			}
		}
		if n := int(calls.Load()); n > 1+25*len(bad) {
			t.Errorf("bad %v: %d calls", bad, n)
		}
	}
}

// The token is revoked while weir looks for a bad event. The refused call has stored others, so they aren't Unsent.
func TestSearchInterrupted(t *testing.T) {
	api, calls := sandbox.New(sandbox.Config{}), new(atomic.Int32)
	e := connect(t, serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if calls.Add(1) > 1 {
			http.Error(w, "revoked: "+sandbox.Token, http.StatusUnauthorized)
			return
		}
		api.ServeHTTP(w, r)
	})))
	for i, o := range e.Deliver(t.Context(), newItems(4, 3)) {
		if o.Kind != exporter.Retry || o.Cost != machine.Waived || o.Health != exporter.Unauthorized || strings.Contains(o.Detail, sandbox.Token) {
			t.Errorf("item %d: got %+v", i, o)
		}
	}
	if calls.Load() != 2 {
		t.Errorf("got %d calls, want none after the token was refused", calls.Load())
	}
}

func TestCheck(t *testing.T) {
	responds := func(status int, body string) string {
		return serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		}))
	}
	for _, tt := range []struct {
		address  string
		severity exporter.Severity
		what     string
	}{
		{serve(t, sandbox.New(sandbox.Config{})), exporter.OK, "accepts the token"},
		{responds(401, ""), exporter.Error, "refuses the token"},
		{responds(403, ""), exporter.Warning, "allowed to list billable metrics"},
		{responds(404, ""), exporter.Error, "status 404"},
		{responds(200, "<html>"), exporter.Error, "doesn't respond as"},
		{"127.0.0.1:1", exporter.Error, "can't be reached"},
	} {
		if got := connect(t, tt.address).Check(t.Context())[0]; got.Severity != tt.severity || !strings.Contains(got.What, tt.what) {
			t.Errorf("got %+v, want %q", got, tt.what)
		}
	}
}

func TestSettings(t *testing.T) {
	for want, change := range map[string]func(*Settings){
		"no Metronome token": func(s *Settings) { s.Token = exporter.Secret{} },
		"is not a token":     func(s *Settings) { s.Token = exporter.NewSecret("Bearer x") },
		"must be live":       func(s *Settings) { s.Mode = "" },
		"without a path":     func(s *Settings) { s.URL += "v1" },
		"write https://host": func(s *Settings) { s.URL = "https://user:password@example.com" },
		"at least 1":         func(s *Settings) { s.Concurrency = 0 },
	} {
		s := local("example.com")
		change(s)
		if _, err := New(*s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if plain, usual := local("example.com").Warnings(), Defaults().Warnings(); plain == nil || usual != nil {
		t.Errorf("warnings: got %v without TLS, and %v with it", plain, usual)
	}
}
