package ledger

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

var hour = time.Now().Truncate(time.Hour).Add(-time.Hour)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type records struct{}

func (records) Mode() string { return "test" }

func (records) Usage(it *machine.Item) (Usage, bool) {
	var p struct {
		Customer, Cancel string
		Value            decimal.Decimal
	}
	err := json.Unmarshal(it.Payload, &p)
	if target, ok := machine.ParseIdentifier(p.Cancel); ok {
		return Usage{Cancels: &target}, true
	}
	return Usage{Customer: p.Customer, Meter: "tokens", Value: p.Value, At: hour}, err == nil
}

// database sends items without a provider.
type database struct {
	Part
	t     *testing.T
	store *machine.Store
}

func newDatabase(t *testing.T, label string) database {
	pool := relaytest.Pool(t, pgtest.Migrated(t))
	part := Part{DB: pool, Label: label, Lane: "stripe", Records: records{}}
	return database{Part: part, t: t, store: machine.NewStore(pool, machine.DefaultPolicy())}
}

func (d database) accept(kind, ref string, payload map[string]string) *machine.Item {
	ctx := d.t.Context()
	rows, err := d.DB.Query(ctx, `
		INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
		VALUES ('t', $1, $2, 'test', '1', $3) RETURNING id`, kind, ref, payload)
	ids, err := fetch.Collect(fetch.Of("enqueue", rows, err), pgx.RowTo[int64])
	must(d.t, err)
	items, err := d.store.Claim(ctx, machine.Claimer{Exporter: d.Lane, Owner: "relay"}, ids)
	must(d.t, err)
	_, err = d.store.Accept(ctx, []machine.Acceptance{{Ref: items[0].Ref()}})
	must(d.t, err)
	return &items[0]
}

func (d database) use(ref, value string) *machine.Item {
	return d.accept("usage", ref, map[string]string{"customer": "cus_1", "value": value})
}

func (d database) cancel(it *machine.Item) {
	d.accept("adjustment", it.SubjectRef, map[string]string{"cancel": it.Identifier()})
}

func (d database) reject(it *machine.Item) *machine.Item {
	refusals := []machine.Refusal{{Identity: it.Identity, Code: "invalid"}}
	_, err := d.store.Report(d.t.Context(), machine.Destination{Exporter: d.Lane, Mode: "test"}, refusals)
	must(d.t, err)
	return it
}

func equal(t *testing.T, got []string, want ...string) {
	t.Helper()
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// Both ways of reading agree on which of two databases' items count.
func TestTwinsCountOnce(t *testing.T) {
	a := newDatabase(t, "a")
	b := newDatabase(t, "b")
	all := Ledger{a.Part, b.Part}
	b.use("twin", "1")
	a.use("twin", "1")
	a.use("unlike", "2")
	b.use("unlike", "3")
	b.cancel(a.use("cancelled", "4"))
	a.use("unreadable", "many")

	var got []string
	q := Query{Items: OfAll, Since: hour}
	_, err := all.Read(t.Context(), q, func(e *Entry) {
		got = append(got, fmt.Sprintf("%s %s %s %s %t", e.SubjectRef, e.Database, e.Value, e.State, e.Cancel != nil))
	})
	must(t, err)
	equal(t, got, "cancelled a 4 accepted true", "twin b 1 accepted false",
		"unlike a 2 accepted false", "unlike b 3 rejected false", "unreadable a 0 accepted false")

	var repeated []string
	var siblings []*Sibling
	for _, p := range all {
		must(t, all.Changes(t.Context(), p, Awaiting(hour), func(e *Entry) {
			s := &Sibling{Database: e.Database, Like: e.Likeness(Window), Accepted: e.Accepted}
			s.Found = func(in string, _ bool) { repeated = append(repeated, e.SubjectRef+" counts in "+in) }
			siblings = append(siblings, s)
		}))
	}
	must(t, all.FindTwins(t.Context(), siblings, Window))
	equal(t, repeated, "twin counts in b")

	_, err = b.DB.Exec(t.Context(), `ALTER TABLE weir.outbox RENAME TO gone`)
	must(t, err)
	if _, err := all.Read(t.Context(), q, func(*Entry) {}); !errors.As(err, new(Absent)) {
		t.Error("a read without one of the databases must fail")
	}
}

func TestCancellationsFindTheirUsage(t *testing.T) {
	a := newDatabase(t, "a")
	b := newDatabase(t, "b")
	a.cancel(a.use("here", "1"))
	a.cancel(b.use("there", "2"))
	a.cancel(a.reject(a.use("rejected", "3")))
	a.cancel(a.reject(a.use("twin", "4")))
	b.use("twin", "4")
	twice := a.use("twice", "5")
	b.accept("adjustment", "first", map[string]string{"cancel": twice.Identifier()})
	a.cancel(twice)
	a.cancel(&machine.Item{SubjectRef: "nowhere"})
	var got []string
	must(t, Ledger{a.Part, b.Part}.Changes(t.Context(), a.Part, Awaiting(hour), func(e *Entry) {
		if e.Kind == Cancellation {
			got = append(got, fmt.Sprintf("%s %s %t", e.SubjectRef, e.Value, e.Void))
		}
	}))
	equal(t, got, "here 1 false", "rejected 3 true", "there 2 false", "twice 5 true", "twin 4 false")
}

func TestFormulas(t *testing.T) {
	event := func(value, second, rank int64) Event {
		return Event{Value: decimal.NewFromInt(value), At: time.Unix(second, 0), Rank: rank}
	}
	early := event(5, 1, 9)
	late := event(7, 2, 1)
	for name, tt := range map[string]struct {
		added, cancelled []Event
		want             string // sum, count and last
	}{
		"nothing":              {want: "[0] [0] [0]"},
		"out of order":         {added: []Event{late, early}, want: "[12] [2] [7]"},
		"one second":           {added: []Event{late, event(3, 2, 2), late}, want: "[17] [3] [3 7]"},
		"a level that returns": {added: []Event{late, event(3, 2, 2), event(7, 2, 3)}, want: "[17] [3] [7 3]"},
		"the first cancelled":  {added: []Event{early, late}, cancelled: []Event{early}, want: "[7] [1] [7]"},
		"the last cancelled":   {added: []Event{early, late}, cancelled: []Event{late}, want: "[5] [1] []"},
		"all cancelled":        {added: []Event{late}, cancelled: []Event{late}, want: "[0] [0] [0]"},
	} {
		var added, all Total
		for _, e := range tt.added {
			added.Add(e)
		}
		for _, e := range tt.cancelled {
			all.Cancel(e)
		}
		all.Plus(added)
		if got := fmt.Sprint(all.Numbers(Sum), all.Numbers(Count), all.Numbers(Last)); got != tt.want {
			t.Errorf("%s: got %s, want %s", name, got, tt.want)
		}
	}
}
