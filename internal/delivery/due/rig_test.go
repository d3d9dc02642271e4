package due

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/homewatch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// newTestLane returns the only lane of a relay, named stripe. db may be nil for a test that runs no statement.
func newTestLane(db DB, order machine.Order) (*Lanes, *Lane) {
	log := slog.New(slog.DiscardHandler)
	store := machine.NewStore(db, machine.DefaultPolicy())
	lanes := New(Config{
		DB:               db,
		Home:             homewatch.New(home.Looker{}, store, log),
		Log:              log,
		PollInterval:     time.Second,
		OnConnectionLost: func() {},
	})
	return lanes, lanes.Add(LaneConfig{
		Name:     "stripe",
		Order:    order,
		Store:    store,
		Log:      log,
		Claimant: func() machine.Claimer { return machine.Claimer{Exporter: "stripe", Owner: "test", Order: order} },
		Refused:  func(int64) bool { return false },
		CanSend:  func() bool { return true },
		KeyOf:    func(*machine.Item) string { return "" },
		Events:   Events{Inserted: func() {}, Woken: func(string) {}, Missed: func(int) {}, Behind: func() {}, Swept: func() {}},
	})
}

// enqueue commits n items in one transaction, and returns their ids. Their references are a prefix and a number.
func enqueue(t *testing.T, db fetch.DB, prefix string, n int) []int64 {
	t.Helper()
	ids, err := fetch.Values[int64](t.Context(), db, "enqueue", `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT 't', $1::text || g, 'test', '1', '{}' FROM generate_series(1, $2::int) g
RETURNING id`, prefix, n)
	if err != nil {
		t.Fatal(err)
	}
	return ids
}

// claimNext claims what Next returns, as a lane's claimer does.
func claimNext(t *testing.T, l *Lane, n int) (items []machine.Item) {
	t.Helper()
	ctx := t.Context()
	store := l.config.Store
	var err error
	swept := 0
	switch work := l.Next(n, time.Now()); {
	case work.Page:
		err = l.ReadPage(ctx, l.config.Claimant(), n, func(claimant machine.Claimer, after int64) (found int, last int64, err error) {
			items, err = store.Sweep(ctx, claimant, after, n)
			if len(items) > 0 {
				last = items[len(items)-1].ID
			}
			return len(items), last, err
		})
		swept = len(items)
	case len(work.Wakes) > 0:
		var ids []int64
		missing := map[int64]Wake{}
		for _, w := range work.Wakes {
			ids = append(ids, w.ID)
			missing[w.ID] = w
		}
		items, err = store.Claim(ctx, l.config.Claimant(), ids)
		for _, it := range items {
			delete(missing, it.ID)
		}
		if err == nil {
			err = l.Missed(ctx, missing, nil)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	l.Claimed(items, swept)
	return items
}

// claimAndAccept lets a lane claim once, accepts the items, and returns their number.
func claimAndAccept(t *testing.T, l *Lane, n int) int {
	t.Helper()
	var all []machine.Acceptance
	for _, it := range claimNext(t, l, n) {
		all = append(all, machine.Acceptance{Ref: it.Ref()})
	}
	if len(all) == 0 {
		return 0
	}
	accepted, err := l.config.Store.Accept(t.Context(), all)
	if err != nil {
		t.Fatal(err)
	}
	return len(accepted)
}

// wantWakes takes the ids that are due, and compares them.
func wantWakes(t *testing.T, l *Lane, want ...int64) {
	t.Helper()
	var got []int64
	for _, w := range l.queue.Take(9, time.Now()) {
		got = append(got, w.ID)
	}
	if !slices.Equal(got, want) {
		t.Errorf("want wakes %v, got %v", want, got)
	}
}
