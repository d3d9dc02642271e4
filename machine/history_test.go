package machine

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

func (f *fixture) note(outcome string, claims ...Ref) {
	f.Helper()
	attempts := column(claims, func(r *Ref) Attempt {
		a := Attempt{ItemID: r.ID, Token: r.Token, Relay: owner, ClaimedAt: time.Now(), Seconds: 0.31, Outcome: outcome}
		if outcome == "retry" {
			a.Code, a.Detail = "api_error", "500 An unknown error occurred\x00(req_Zt92fKa81mQ2wS)"
		}
		return a
	})
	if err := f.Note(f.Context(), "stripe", attempts); err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) history(id int64) []string {
	f.Helper()
	found, err := Inspect.Attempts(f.Context(), f.pool, id)
	if err != nil {
		f.Fatal(err)
	}
	return column(found, func(a *Attempt) string { return fmt.Sprint(a.Number, " ", a.Outcome, " ", !a.TakenOverAt.IsZero()) })
}

// One relay dies in its call, one between Note and the settle, one wakes up too late, and the fourth gets through.
func TestAttemptsOfDeadRelays(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	id := f.enqueue("a")
	claim := func() Ref {
		f.pass(id, time.Hour)
		return f.claimed(id).Ref()
	}
	claim()
	f.note("retry", claim())
	late, last := claim(), claim()
	f.note("accepted", last)
	f.note("accepted", last) // the reply was lost
	f.note("accepted", late)
	want := []string{"1 lost true", "2 retry true", "3 accepted true", "4 accepted false"}
	if got := f.history(id); !slices.Equal(got, want) {
		t.Errorf("want %q, got %q", want, got)
	}
}

func TestAttemptsAreBounded(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	for token := range int64(70) {
		f.note("retry", Ref{1, token}, Ref{2, token % 20})
	}
	if got := f.history(1); len(got) != 50 || got[9] != "10 retry false" || got[10] != "31 retry false" {
		t.Errorf("want 1 to 10 and 31 to 70, got %q", got)
	}
	if got := f.history(2); len(got) != 20 {
		t.Errorf("want all 20 of another item, got %q", got)
	}
}

func TestTakeoverNeedsNoHistory(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	id := f.enqueue("a")
	f.claimed(id)
	f.pass(id, time.Hour)
	tx, err := f.db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	if _, err := tx.Exec(t.Context(), `LOCK TABLE weir.attempts`); err != nil {
		t.Fatal(err)
	}
	f.claimed(id)
}

// The figures of internal/lab/bench/README.md, taken as in TestLogWrittenPerItem.
func TestLogWrittenPerAttempt(t *testing.T) {
	pgtest.Long(t)
	c := pgtest.Cluster(t, postgres.Options{Settings: map[string]string{"full_page_writes": "off", "autovacuum": "off"}})
	if err := migrations.Up(t.Context(), c.URL("postgres")); err != nil {
		t.Fatal(err)
	}
	pool := newPool(t, c.URL("postgres"))
	f := &fixture{t, NewStore(pool, DefaultPolicy()), nil, pool}
	claims, id := make([]Ref, 100), int64(0)
	for _, outcome := range []string{"accepted", "retry"} {
		before := position(t, pool)
		for range 20 {
			for i := range claims {
				id++
				claims[i] = Ref{id, 1}
			}
			f.note(outcome, claims...)
		}
		bytes := (position(t, pool) - before) / 2000
		t.Logf("%-8s %5d B an attempt", outcome, bytes)
		if bytes > 520 {
			t.Errorf("%s: want at most 520 B an attempt, got %d", outcome, bytes)
		}
	}
}
