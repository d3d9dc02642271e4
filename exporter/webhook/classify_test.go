package webhook

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

func TestResponses(t *testing.T) {
	type want struct {
		kind   exporter.Kind
		health exporter.Health
		cost   machine.Cost
		pause  time.Duration
	}
	var (
		accepted = want{exporter.Accepted, exporter.Healthy, machine.Counted, 0}
		rejected = want{exporter.Rejected, exporter.Healthy, machine.Counted, 0}
		trouble  = want{exporter.Retry, exporter.Unreachable, machine.Counted, 0}
		lane     = want{exporter.Retry, exporter.Unauthorized, machine.Waived, 0}
		limited  = func(d time.Duration) want { return want{exporter.Retry, exporter.RateLimited, machine.Waived, d} }
	)
	date := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		status int
		header string // of Retry-After
		want   want
	}{
		{200, "", accepted}, {201, "", accepted}, {202, "", accepted}, {204, "", accepted}, {299, "", accepted},
		{301, "", lane}, {302, "", lane}, {307, "", lane}, {308, "", lane}, {410, "", lane}, {401, "", lane}, {403, "", lane}, {407, "", lane},
		{400, "", rejected}, {413, "", rejected}, {422, "", rejected},
		{404, "", trouble}, {405, "", trouble}, {408, "", trouble}, {415, "", trouble}, {425, "", trouble}, {499, "", trouble},
		{500, "", trouble}, {501, "", trouble}, {502, "", trouble}, {503, "", trouble}, {504, "", trouble}, {599, "", trouble},
		{409, "", want{exporter.Retry, exporter.Busy, machine.Counted, 0}},
		{429, "", limited(0)}, {429, "7", limited(7 * time.Second)}, {429, "-7", limited(0)}, {429, "٧", limited(0)}, {429, "99999999", limited(time.Hour)},
		{429, date.Add(time.Minute).Format(http.TimeFormat), limited(time.Minute)}, {429, date.Add(-time.Minute).Format(http.TimeFormat), limited(0)},
		{503, "7", limited(7 * time.Second)}, {423, "7", limited(7 * time.Second)}, {423, "", trouble},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Date", date.Format(http.TimeFormat))
			w.Header().Set("Location", "/elsewhere")
			if tt.header != "" {
				w.Header().Set("Retry-After", tt.header)
			}
			w.WriteHeader(tt.status)
		}))
		e := connect(t, local(server.URL))
		o := e.Deliver(t.Context(), []machine.Item{newItem("{}")})[0]
		if got := (want{o.Kind, o.Health, o.Cost, o.Pause}); got != tt.want {
			t.Errorf("%d %s: got %+v, want %+v", tt.status, tt.header, got, tt.want)
		}
		if asked := tt.want.pause; o.After < asked || o.After > max(asked, e.settings.RateLimitDelay)*5/4 {
			t.Errorf("%d %s: after %v", tt.status, tt.header, o.After)
		}
		server.Close()
	}
}

func TestRejectStatuses(t *testing.T) {
	for _, tt := range []struct {
		listed *[]string
		status int
		want   exporter.Kind
	}{
		{nil, 400, exporter.Rejected},
		{new([]string), 400, exporter.Retry},
		{new([]string), 413, exporter.Retry},
		{&[]string{"none"}, 422, exporter.Retry},
		{&[]string{"403", "422"}, 400, exporter.Retry},
		{&[]string{"403", "422"}, 403, exporter.Rejected},
		{&[]string{"403", "422"}, 200, exporter.Accepted},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(tt.status) }))
		s := local(server.URL)
		s.RejectStatuses = tt.listed
		if o := connect(t, s).Deliver(t.Context(), []machine.Item{newItem("{}")})[0]; o.Kind != tt.want {
			t.Errorf("%d with %v: got %+v", tt.status, tt.listed, o)
		}
		server.Close()
	}
}

// After an attempt that may have arrived, a refusal proves nothing. If the receiver doesn't ignore repeated ids, an open outcome
// isn't repeated.
func TestDoubts(t *testing.T) {
	for _, tt := range []struct {
		status        int
		first, repeat bool
		want          exporter.Kind
	}{
		{422, true, true, exporter.Rejected}, {422, false, true, exporter.Uncertain},
		{500, true, true, exporter.Retry}, {500, true, false, exporter.Uncertain},
		{429, true, false, exporter.Retry}, {200, false, false, exporter.Accepted},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(tt.status) }))
		s, item := local(server.URL), newItem("{}")
		s.Repeat, item.FirstAttempt = tt.repeat, tt.first
		if o := connect(t, s).Deliver(t.Context(), []machine.Item{item})[0]; o.Kind != tt.want {
			t.Errorf("%+v: got %+v", tt, o)
		}
		server.Close()
	}
}

// A redirect would take the signed item to another host, or turn the POST into a GET whose 200 says nothing.
func TestRedirectsAreNotFollowed(t *testing.T) {
	var visited atomic.Int32
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { visited.Add(1) }))
	defer elsewhere.Close()
	for _, status := range []int{301, 302, 303, 307, 308} {
		server := httptest.NewServer(http.RedirectHandler(elsewhere.URL, status))
		if o := connect(t, local(server.URL)).Deliver(t.Context(), []machine.Item{newItem("{}")})[0]; o.Kind != exporter.Retry || visited.Load() != 0 {
			t.Errorf("%d: got %+v, %d visits", status, o, visited.Load())
		}
		server.Close()
	}
}

// The head is the response: what the receiver does with the body neither changes the outcome nor takes memory or the call's time.
func TestBodiesAreBounded(t *testing.T) {
	for name, write := range map[string]func(http.ResponseWriter, context.Context){
		"endless": func(w http.ResponseWriter, ctx context.Context) {
			for ctx.Err() == nil {
				if _, err := io.WriteString(w, strings.Repeat("x", 1<<16)); err != nil {
					return
				}
			}
		},
		"silent": func(w http.ResponseWriter, ctx context.Context) {
			fmt.Fprint(w, "x")
			http.NewResponseController(w).Flush() //nolint:errcheck // the client sees it
			<-ctx.Done()
		},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body) //nolint:errcheck // the server notices the end of the connection only after the body
			write(w, r.Context())
		}))
		s, began := local(server.URL), time.Now()
		s.Timeout = time.Minute
		o := connect(t, s).Deliver(t.Context(), []machine.Item{newItem("{}")})[0]
		if took := time.Since(began); o.Kind != exporter.Accepted || took > 30*time.Second {
			t.Errorf("%s: got %+v after %v", name, o, took)
		}
		server.Close()
	}
}

func TestLargeItemsAreRejected(t *testing.T) {
	s := local("http://127.0.0.1:1")
	s.MaxBody = 10
	if o := connect(t, s).Deliver(t.Context(), []machine.Item{newItem(`{"a": "long"}`)})[0]; o.Kind != exporter.Rejected || o.Code != "too_large" {
		t.Errorf("got %+v", o)
	}
}

// Only the relay knows of an expired lease, so it must be told that the receiver doesn't ignore repeats.
func TestRepeatReachesTheRelay(t *testing.T) {
	for _, repeat := range []bool{true, false} {
		s := local("http://127.0.0.1:1")
		s.Repeat = repeat
		if once := connect(t, s).Limits().Once; once == repeat {
			t.Errorf("repeat is %v, and Once is %v", repeat, once)
		}
	}
}
