package relay

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func twoQuickAttempts(c *Config) {
	c.Replication = nil
	c.Policy = machine.Policy{MaxAttempts: 2, BackoffMax: time.Microsecond}
}

// Whatever the function does, its item is accepted, or parked with the reason.
func TestExporterFuncLosesNothing(t *testing.T) {
	db := pgtest.Migrated(t)
	send := func(_ context.Context, item *machine.Item) error {
		switch {
		case item.ID == 1, item.ID == 2 && item.Attempts == 2:
			return fmt.Errorf("no address: %w", ErrDrop)
		case item.ID == 3:
			panic("a bug")
		case item.ID == 4, item.Attempts == 1:
			return errors.New("refused \x00\xff\n")
		}
		return nil
	}
	r := build(t, db.URL(), ExporterFunc(send), twoQuickAttempts)
	enqueue(t, db.Pool(), "", 5)
	for _, want := range []PassResult{{Claimed: 5, Rejected: 1, Retried: 4}, {Claimed: 4, Accepted: 1, Uncertain: 3}, {}} {
		if got, err := r.Pass(t.Context(), "stripe", 10); err != nil || got != want {
			t.Fatalf("want %+v, got %+v, %v", want, got, err)
		}
	}
	parked, err := r.Parked(t.Context(), 10)
	if err != nil || len(parked) != 4 {
		t.Fatalf("%d items are parked, %v", len(parked), err)
	}
	for i, want := range []string{"no address", "no address", "a bug", "refused"} {
		if got := parked[i].Reason(); !strings.Contains(got, want) {
			t.Errorf("item %d: the reason %q lacks %q", parked[i].ID, got, want)
		}
	}
}

func TestExporterFuncSurvivesAnOutage(t *testing.T) {
	db := pgtest.Migrated(t)
	var works atomic.Bool
	var failures atomic.Int64
	send := func(context.Context, *machine.Item) error {
		if works.Load() {
			return nil
		}
		failures.Add(1)
		return errors.New("connection refused")
	}
	enqueue(t, db.Pool(), "", 2)
	r := start(t, db.URL(), ExporterFunc(send), func(c *Config) { c.Policy = machine.Policy{BackoffMax: time.Microsecond} })
	allAttempts := int64(2 * machine.DefaultPolicy().MaxAttempts)
	pgtest.Eventually(t, time.Minute, func() bool { return r.Status().Lanes[0].Isolated == 2 && failures.Load() > allAttempts })
	works.Store(true)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 2})
}

func TestExporterFuncBlamesTheDestinationOnlyForItsFailures(t *testing.T) {
	stopped, stop := context.WithCancel(t.Context())
	stop()
	late, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for name, c := range map[string]struct {
		ctx    context.Context
		err    error
		code   string
		health exporter.Health
	}{
		"a drop":               {t.Context(), ErrDrop, codeDropped, exporter.NotCalled},
		"the relay stops":      {stopped, errors.New("closed"), codeCancelled, exporter.NotCalled},
		"the relay's timeout":  {late, errors.New("closed"), codeTimeout, exporter.Unreachable},
		"its own timeout":      {t.Context(), context.DeadlineExceeded, codeTimeout, exporter.Unreachable},
		"its own cancellation": {t.Context(), context.Canceled, codeFailed, exporter.Unreachable},
		"a late success":       {late, nil, "", exporter.Healthy},
	} {
		send := ExporterFunc(func(context.Context, *machine.Item) error { return c.err })
		if got := send(c.ctx, &machine.Item{}); got.Code != c.code || got.Health != c.health || got.Cost != machine.Counted {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
