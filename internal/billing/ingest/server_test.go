package ingest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// All requests that wait share one transaction.
func TestGroupCommit(t *testing.T) {
	db := pgtest.Migrated(t)
	s := New(Defaults(), db.Pool(), oneToken, slog.New(slog.DiscardHandler))
	const requests = 50
	var all sync.WaitGroup
	for i := range requests {
		all.Go(func() {
			one := &request{}
			one.add(&cloudEvent{SpecVersion: "1.0", ID: fmt.Sprint(i), Source: "s", Type: "m", Subject: "t"}, nil)
			if err := s.record(t.Context(), one); err != nil {
				t.Error(err)
			}
		})
	}
	pgtest.Eventually(t, 10*time.Second, func() bool { return len(s.waiting) == requests })
	start(t, s)
	all.Wait()
	if got := s.Status(); got.Commits != 1 || got.Recorded != requests {
		t.Errorf("want %d events in one transaction, got %+v", requests, got)
	}
}

// A request that can't be recorded doesn't fail those that share its transaction.
func TestOneBadRequest(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `ALTER TABLE weir.usage ADD CONSTRAINT picky CHECK (value <> 13)`)
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(context.WithoutCancel(t.Context())) //nolint:errcheck // it may have ended
	if _, err := tx.Exec(t.Context(), `SELECT weir.record_usage('t', 'm', 1, 'locked', source => 's')`); err != nil {
		t.Fatal(err)
	}
	server := serve(t, db.Pool())
	var all sync.WaitGroup
	for i := range 20 {
		all.Go(func() {
			id, value, want := fmt.Sprint(i), "1", 204
			switch i {
			case 7:
				value, want = "13", 400
			case 11:
				id, want = "locked", 503
			}
			if status, said := post(t, server.URL, structuredType, event(id, `,"data":{"value":`, value, `}`)); status != want {
				t.Errorf("%s: want %d, got %d %s", id, want, status, said)
			}
		})
	}
	all.Wait()
	if err := tx.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	if status, said := post(t, server.URL, structuredType, event("locked")); status != 204 {
		t.Errorf("got %d %s", status, said)
	}
	if status, said := post(t, server.URL, "application/cloudevents-batch+json", "[7,"+event("new")+","+event("locked", `,"data":{"value":2}`)+"]"); status != 400 ||
		!strings.Contains(said, `{"index":2,"id":"locked","error":"is recorded with other content`) {
		t.Errorf("want the third event refused, got %d %s", status, said)
	}
	if got := strings.Count(recorded(t, db), "t m 1 {}"); got != 20 {
		t.Errorf("want 20 events, got %d", got)
	}
}

func TestTokens(t *testing.T) {
	var tokens atomic.Value
	tokens.Store([]string{"old token", token})
	server := start(t, New(Defaults(), pgtest.Migrated(t).Pool(), func() []string { return tokens.Load().([]string) }, slog.New(slog.DiscardHandler)))
	ask := func(header string, want int) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server.URL+"/v1/events", strings.NewReader("[]"))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/cloudevents-batch+json")
		r.Header.Set("Authorization", header)
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != want || want == 401 && response.Header.Get("WWW-Authenticate") != "Bearer" {
			t.Errorf("%q: want %d, got %s", header, want, response.Status)
		}
	}
	for _, header := range []string{"", "Bearer", "Bearer ", token, "Basic " + token, "Bearer " + token[1:], "Bearer " + token + "0", "Bearer old token " + token} {
		ask(header, 401)
	}
	ask("Bearer "+token, 204)
	ask("bearer old token", 204)
	tokens.Store([]string{token})
	ask("Bearer old token", 401)
	tokens.Store([]string(nil))
	ask("Bearer ", 401)
}

// A token that is limited to tenants records nothing for others.
func TestTokensOfTenants(t *testing.T) {
	db := pgtest.Migrated(t)
	server := start(t, New(Defaults(), db.Pool(), func() []string { return []string{"limited tenants=acme,t", "other tenants=u", "free"} }, slog.New(slog.DiscardHandler)))
	for _, tt := range []struct {
		token string
		want  int
	}{{"limited", 204}, {"other", 400}, {"free", 204}, {"limited tenants=acme,t", 401}} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server.URL+"/v1/events", strings.NewReader(event(tt.token)))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/cloudevents+json")
		r.Header.Set("Authorization", "Bearer "+tt.token)
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if response.StatusCode != tt.want || tt.want == 400 && !strings.Contains(string(body), "this token may not record") {
			t.Errorf("%s: want %d, got %s %s", tt.token, tt.want, response.Status, body)
		}
	}
	if n := one[int](t, db, `SELECT count(*) FROM weir.usage`); n != 2 {
		t.Errorf("want 2 events recorded, got %d", n)
	}
}

// What doesn't fit into memory is turned away, and let in when there is room.
func TestBackpressure(t *testing.T) {
	db := pgtest.Migrated(t)
	size := int64(len(event("0")))
	s := New(Config{MaxBody: size, MaxEvents: 1, MaxHeld: 3 * size}, db.Pool(), oneToken, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	server := httptest.NewServer(s) // nobody records for it yet
	defer server.Close()
	var all sync.WaitGroup
	for i := range 3 {
		all.Go(func() {
			if status, said := post(t, server.URL, structuredType, event(fmt.Sprint(i))); status != 204 {
				t.Errorf("got %d %s", status, said)
			}
		})
	}
	pgtest.Eventually(t, 10*time.Second, func() bool { return len(s.waiting) == 3 })
	if status, said := post(t, server.URL, structuredType, event("3")); status != 429 || !strings.HasPrefix(said, "1") {
		t.Errorf("want 429 and Retry-After, got %d %s", status, said)
	}
	all.Go(func() { s.Run(ctx) })
	pgtest.Eventually(t, 10*time.Second, func() bool { return s.Status().Held == 0 })
	if status, said := post(t, server.URL, structuredType, event("3")); status != 204 {
		t.Errorf("got %d %s", status, said)
	}
	cancel()
	all.Wait()
	if got := s.Status(); got.TurnedAway != 1 || got.Recorded != 4 {
		t.Errorf("got %+v", got)
	}
}

// While the database is away, nothing is promised.
func TestDatabaseAway(t *testing.T) {
	db := pgtest.Migrated(t)
	var away atomic.Bool
	server := serve(t, gone{db.Pool(), &away})
	away.Store(true)
	if status, _ := post(t, server.URL, structuredType, event("a")); status != 503 {
		t.Errorf("want 503, got %d", status)
	}
	away.Store(false)
	if status, said := post(t, server.URL, structuredType, event("a")); status != 204 {
		t.Errorf("got %d %s", status, said)
	}
}

// gone is a database that can't be reached at times.
type gone struct {
	DB
	away *atomic.Bool
}

func (g gone) Begin(ctx context.Context) (pgx.Tx, error) {
	if g.away.Load() {
		return nil, errors.New("connection refused")
	}
	return g.DB.Begin(ctx)
}

func TestOtherPaths(t *testing.T) {
	server := serve(t, pgtest.Migrated(t).Pool())
	for path, want := range map[string]int{"/v1/events": 405, "/": 404, "/v1/events/": 404} {
		response, err := http.Get(server.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("GET %s: want %d, got %s", path, want, response.Status)
		}
	}
}
