package reconcile_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// newPair returns two databases that bill to one account. Their items have the same ids, and different identities.
func newPair(t *testing.T) (a, b *rig) {
	a = newRig(t, sandbox.Config{})
	second := *a
	b = &second
	b.db, b.refs = pgtest.Migrated(t), 100
	b.pool = pgtest.Open(t, b.db.URL(), machine.SessionParameters())
	b.store = machine.NewStore(b.pool, machine.DefaultPolicy())
	all := []reconcile.Database{{Label: "a", DB: a.pool}, {Label: "b", DB: b.pool}}
	a.config.Databases, a.config.Label = all, "a"
	b.config.Databases, b.config.Label, b.config.DB = all, "b", b.pool
	return a, b
}

func tokens(value string) usage { return usage{"cus_1", "tokens", value, minute} }

// again has the next item of r get the identity of the latest one of other.
func (r *rig) again(other *rig) *rig {
	r.refs = other.refs - 1
	return r
}

func (r *rig) wantBucket(want int64) {
	r.Helper()
	if n := r.count(`SELECT coalesce(sum(value), 0)::bigint FROM weir.buckets`); n != want {
		r.Errorf("database %s has confirmed %d, want %d", r.config.Label, n, want)
	}
}

func TestSumsAreComparedWithTheTotal(t *testing.T) {
	a, b := newPair(t)
	of := func(meter, value string, at time.Duration) usage { return usage{"cus_1", meter, value, at} }
	first := a.send(tokens("80"), of("calls", "1", minute), of("seats", "3", minute))
	second := b.send(tokens("40"), of("calls", "1", minute), of("seats", "5", 2*minute))
	b.round()
	if n := a.sandbox.Reads(); n != 0 {
		t.Errorf("the second database has made %d requests", n)
	}
	a.round()
	a.states(machine.Confirmed, first...)
	b.states(machine.Confirmed, second...)
	late := b.send(tokens("7"))
	a.round()
	b.states(machine.Confirmed, late...)
	a.noDrift()
	b.noDrift()
	if n := b.count(`SELECT count(*) FROM weir.reconcilers WHERE spent <> '{}'`); n != 0 {
		t.Error("the second database has an allowance")
	}
}

func TestEachDatabaseSeesTheDrift(t *testing.T) {
	a, b := newPair(t)
	kept, lost := a.send(tokens("80")), b.lose(tokens("40"))
	a.round()
	wantDrift(t, a.drift(), "weir", "120", "80")
	wantDrift(t, b.drift(), "weir", "120", "80")
	if d := a.drift(); len(d.Candidates) != 0 || !strings.Contains(d.Why, "of database b") || len(b.drift().Candidates) != 1 {
		t.Errorf("got %+v and %+v", d, b.drift())
	}
	by := machine.Operator{Actor: "ada", Reason: "dropped"}
	if err := a.reconciler().RejectMissing(t.Context(), &a.examine(reconcile.Query{}).Comparisons[0], []int64{lost}, by); err == nil {
		t.Error("the item with the same id in the other database was rejected")
	}
	if err := b.reconciler().RejectMissing(t.Context(), &b.examine(reconcile.Query{}).Comparisons[0], []int64{lost}, by); err != nil {
		t.Fatal(err)
	}
	a.round()
	a.states(machine.Confirmed, kept...)
	a.foreign(tokens("5"))
	late := a.send(tokens("1"))
	if _, err := b.reconciler().Acknowledge(t.Context(), &b.examine(reconcile.Query{}).Comparisons[0], by); err != nil {
		t.Fatal(err)
	}
	a.round()
	a.states(machine.Confirmed, late...)
	a.noDrift()
	b.noDrift()
}

func TestItemsMissingInBothDatabases(t *testing.T) {
	a, b := newPair(t)
	for r, id := range map[*rig]int64{a: a.lose(tokens("80")), b: b.lose(tokens("40"))} {
		f := &r.examine(reconcile.Query{}).Comparisons[0]
		if err := r.reconciler().RejectMissing(t.Context(), f, []int64{id}, machine.Operator{Actor: "ada", Reason: "dropped"}); err != nil {
			t.Fatal(err)
		}
		r.states(machine.Rejected, id)
	}
}

func TestNothingIsComparedWithoutAllDatabases(t *testing.T) {
	for _, how := range []string{"down", "a copy"} {
		t.Run(how, func(t *testing.T) {
			a, b := newPair(t)
			ids := a.send(tokens("80"))
			a.config.Poll = func(context.Context, int) (int, error) { t.Error("polled"); return 0, nil }
			if how == "down" {
				a.config.Databases[1].DB = pgtest.Open(t, "postgres://weir@127.0.0.1:1/app", nil)
			} else {
				b.db.Exec(t, `UPDATE weir.home SET history = '1/00000001/1'`)
			}
			_, round := a.reconciler().RunIfDue(t.Context())
			_, examining := a.reconciler().Examine(t.Context(), reconcile.Query{MaxRequests: 9})
			_, clearing := a.clearer().Clear(t.Context(), a.store, machine.Age{Memory: time.Nanosecond})
			for _, err := range []error{round, examining, clearing} {
				if !errors.Is(err, reconcile.ErrNotCompared) || !strings.Contains(err.Error(), "database b: ") {
					t.Errorf("got %v", err)
				}
			}
			a.states(machine.Accepted, ids...)
			if a.noDrift(); a.sandbox.Reads() != 0 {
				t.Errorf("%d requests", a.sandbox.Reads())
			}
		})
	}
}

// A relay's session ends while it confirms in one database, whichever, and whether or not the items are twins.
func TestKilledBetweenDatabases(t *testing.T) {
	for _, twins := range []bool{false, true} {
		for victim := range 2 {
			t.Run(fmt.Sprint(twins, victim), func(t *testing.T) {
				a, b := newPair(t)
				second, value, want := b.send(tokens("40")), "80", int64(80)
				if twins {
					value, want = "40", 0
					a.again(b)
				}
				first, dies := a.send(tokens(value)), []*rig{a, b}[victim]
				dies.db.Exec(t, `
CREATE FUNCTION die() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60); RETURN NULL; END';
CREATE TRIGGER die AFTER INSERT ON weir.buckets EXECUTE FUNCTION die()`)
				if _, err := a.reconciler().RunIfDue(t.Context()); err == nil {
					t.Fatal("the round has survived")
				}
				dies.db.Exec(t, `DROP FUNCTION die CASCADE`)
				a.round()
				a.states(machine.Confirmed, first...)
				b.states(machine.Confirmed, second...)
				a.wantBucket(want)
				b.wantBucket(40)
				a.noDrift()
				b.noDrift()
			})
		}
	}
}

func TestTwins(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		between func(a *rig)
		value   string
		local   string
		drift   string // what weir expects; "" if the hour agrees
	}{
		"both accepted":      {value: "80"},
		"one confirmed":      {value: "80", between: (*rig).round},
		"one removed":        {value: "80", between: func(a *rig) { a.round(); a.remove(false, 1) }},
		"another value":      {value: "40", drift: "120"},
		"each its own usage": {value: "80", local: "usage", drift: "160"},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newPair(t)
			a.config.Local = tt.local
			if a.send(tokens("80")); tt.between != nil {
				tt.between(a)
			}
			id := b.again(a).lose(tokens(tt.value)) // Stripe says that it has the event, and keeps the first
			a.round()
			if tt.drift != "" {
				wantDrift(t, b.drift(), "weir", tt.drift, "80")
				return
			}
			b.states(machine.Confirmed, id)
			a.wantBucket(80)
			b.wantBucket(0)
		})
	}
}

func TestVerdictsUseTheTotal(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		given func(a, b *rig)
		want  machine.State
	}{
		"the other's usage isn't mine": {func(a, b *rig) { a.send(tokens("40")); b.doubt(tokens("40"), false) }, machine.Pending},
		"counted":                      {func(a, b *rig) { a.send(tokens("80")); b.doubt(tokens("40"), true) }, machine.Accepted},
		"one of two":                   {func(a, b *rig) { a.doubt(tokens("40"), true); b.doubt(tokens("40"), false) }, machine.None},
		"the other's is on its way":    {func(a, b *rig) { a.deliver(a.claim(a.enqueue(tokens("40")))); b.doubt(tokens("40"), false) }, machine.None},
		"a twin":                       {func(a, b *rig) { a.send(tokens("40")); b.again(a).doubt(tokens("40"), false) }, machine.Accepted},
		"the other has forgotten": {func(a, b *rig) {
			a.send(tokens("40"))
			a.remove(true, 1)
			b.doubt(tokens("40"), false)
		}, machine.None},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newPair(t)
			tt.given(a, b)
			got := b.examine(reconcile.Query{Uncertain: true, Items: map[int64]bool{1: true}}).Comparisons[0].Verdicts()
			if len(got) != 1 || got[0].To != tt.want {
				t.Errorf("want %q, got %+v", tt.want, got)
			}
		})
	}
}

func TestOldItemsUseTheTotal(t *testing.T) {
	for name, tt := range map[string]struct {
		twin bool
		want sums.Cleared
	}{"other usage": {false, sums.Cleared{Cleared: 1}}, "a twin": {true, sums.Cleared{Uncertain: 1}}} {
		t.Run(name, func(t *testing.T) {
			a, b := newPair(t)
			if a.send(tokens("40")); tt.twin {
				b.again(a)
			}
			b.enqueue(tokens("40"))
			got, err := b.clearer().Clear(t.Context(), b.store, machine.Age{Memory: time.Microsecond})
			if err != nil || got != tt.want {
				t.Errorf("want %+v, got %+v, %v", tt.want, got, err)
			}
			if a.count(`SELECT count(*) FROM weir.reconcilers WHERE spent <> '{}'`) != 1 || b.count(`SELECT count(*) FROM weir.reconcilers`) != 0 {
				t.Error("the request isn't deducted in the first database")
			}
		})
	}
}

func TestCancellationInAnotherDatabase(t *testing.T) {
	a, b := newPair(t)
	a.send(tokens("5"), tokens("7"))
	a.round()
	var identifier string
	if err := a.pool.QueryRow(t.Context(), `SELECT identifier FROM weir.items WHERE id = 2`).Scan(&identifier); err != nil {
		t.Fatal(err)
	}
	id := b.insert("adjustment", fmt.Sprintf(`{"meter": "tokens", "cancel": %q}`, identifier))
	items := b.claim(id)
	b.deliver(items) // the rig's exporter finds the original, so this is as if a person had released it
	b.accept(items)
	a.round()
	b.states(machine.Confirmed, id)
	b.wantBucket(-7)
}

func TestLostHistoriesOfSeveralDatabases(t *testing.T) {
	pgtest.Long(t)
	samePeriod := func(_ context.Context, _ []string, at []time.Time) ([]time.Time, error) {
		return make([]time.Time, len(at)), nil
	}
	ownPeriods := func(_ context.Context, _ []string, at []time.Time) ([]time.Time, error) { return at, nil }
	for name, tt := range map[string]struct {
		both    bool
		periods func(context.Context, []string, []time.Time) ([]time.Time, error)
		want    string
	}{
		"one":               {false, nil, "b -40;"},
		"both":              {true, samePeriod, "a -45;b 0;"},
		"both, and an edge": {true, ownPeriods, ""},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newPair(t)
			got := ""
			a.config.PeriodEnds = tt.periods
			a.config.Correct = func(ctx context.Context, tx pgx.Tx, _ []int64, surplus decimal.Decimal) (bool, error) {
				var name string
				err := tx.QueryRow(ctx, `SELECT current_database()`).Scan(&name)
				got += fmt.Sprintf("%s %s;", map[string]string{a.db.Name(): "a", b.db.Name(): "b"}[name], surplus)
				return true, err
			}
			if later := (usage{"cus_1", "tokens", "30", 2 * minute}); tt.both {
				a.fromLostHistory(later, "25")
			} else {
				a.send(later)
			}
			id := b.fromLostHistory(tokens("120"), "80")
			for range 3 {
				a.round()
			}
			if got != tt.want {
				t.Errorf("want %q corrected, got %q", tt.want, got)
			}
			if tt.want == "" {
				wantDrift(t, b.drift(), "weir", "150", "105")
				return
			}
			b.states(machine.Confirmed, id)
			late := b.send(tokens("1"))
			a.round()
			b.states(machine.Confirmed, late...)
		})
	}
}

// A failover loses the confirmation of the twin that counts, while the other one stays confirmed.
func TestTwinLosesItsConfirmation(t *testing.T) {
	a, b := newPair(t)
	first := a.send(tokens("80"))
	b.send(tokens("5"))
	b.again(a).lose(tokens("80"))
	a.round()
	a.db.Exec(t, `
SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET state = 'accepted', from_state = 'leased', confirmed_at = NULL;
DELETE FROM weir.buckets;
UPDATE weir.home SET gaps = tstzmultirange(tstzrange(now() - interval '1 minute', now()));
UPDATE weir.reconcilers SET seen_until = '2000-01-01Z'`)
	a.round()
	a.noDrift()
	a.states(machine.Confirmed, first...)
	a.wantBucket(80)
	b.wantBucket(5)
}
