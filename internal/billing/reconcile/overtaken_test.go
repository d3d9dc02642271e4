package reconcile_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// overtaking is a provider during whose answer something happens.
type overtaking struct {
	reconcile.Records
	meanwhile func()
}

func (o overtaking) Summaries(ctx context.Context, q reconcile.SummaryRequest) (map[int64]decimal.Decimal, error) {
	o.meanwhile()
	return o.Records.Summaries(ctx, q)
}

// A round doesn't count items twice that another one confirms while it waits for the provider.
func TestOvertakenRound(t *testing.T) {
	t.Parallel()
	r := newRig(t, sandbox.Config{})
	ids := r.send(usage{customer: "cus_1", meter: "tokens", value: "7"})
	fast := r.reconciler()
	r.config.Records = overtaking{r.config.Records, func() { r.roundWith(fast) }}
	r.round()
	r.states(machine.Confirmed, ids...)
	r.noDrift()
}

// hookedDB is a database that calls a function before each statement that returns rows.
type hookedDB struct {
	reconcile.DB
	before func(sql string)
}

func (db hookedDB) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	db.before(sql)
	return db.DB.Query(ctx, sql, args...)
}

func (db hookedDB) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	db.before(sql)
	return db.DB.QueryRow(ctx, sql, args...)
}

// interrupt makes the rig's later reconcilers call do once, before the first statement that contains text.
func (r *rig) interrupt(text string, do func()) {
	r.interruptWhen(func(sql string) bool { return strings.Contains(sql, text) }, do)
}

func (r *rig) interruptWhen(matches func(sql string) bool, do func()) {
	done := false
	r.config.DB = hookedDB{r.config.DB, func(sql string) {
		if !done && matches(sql) {
			done = true
			do()
		}
	}}
	r.Cleanup(func() {
		if !done {
			r.Error("no statement was interrupted")
		}
	})
}

// An item that a round hasn't collected may be sent, and confirmed by another round or an invoice, while the round runs.
// That is no drift, whichever side of the comparison lacks the item.
func TestItemThatIsConfirmedDuringARound(t *testing.T) {
	for name, tt := range map[string]struct {
		inProvidersSum bool
		confirmedAt    string // a part of the round's next statement
	}{
		"only weir's total has it":       {confirmedAt: "FROM weir.buckets"},
		"only the provider's sum has it": {inProvidersSum: true, confirmedAt: "FROM weir.suspects"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, sandbox.Config{})
			other := r.reconciler()
			r.send(usage{customer: "cus_1", meter: "tokens", value: "7"})
			r.roundWith(other)

			// weir reconcile compares the hour again.
			var late []int64
			sendLate := func() { late = r.send(usage{customer: "cus_1", meter: "tokens", value: "5"}) }
			asked := false
			r.config.Records = overtaking{r.config.Records, func() {
				asked = true
				if tt.inProvidersSum {
					sendLate()
				}
			}}
			r.interruptWhen(func(sql string) bool { return asked && strings.Contains(sql, tt.confirmedAt) }, func() {
				if !tt.inProvidersSum {
					sendLate()
				}
				r.roundWith(other)
			})
			report := r.examine(reconcile.Query{Meter: "tokens", Customer: "cus_1", From: r.hour, To: r.hour.Add(time.Hour)})
			if _, err := other.Apply(t.Context(), report); err != nil {
				t.Fatal(err)
			}
			r.states(machine.Confirmed, late...)
			r.noDrift()
		})
	}
}

// A slow round may find that a later one has listed newer items. If it took that for a clock that was set back, it would
// empty the list under the later round, which would then miss accepted items in its sums.
func TestOvertakenRoundKeepsTheList(t *testing.T) {
	t.Parallel()
	r := newRig(t, sandbox.Config{})
	fast := r.reconciler()
	r.interrupt("SELECT seen_until", func() {
		r.send(usage{customer: "cus_1", meter: "hourly", value: "7"}) // no sum confirms it
		r.roundWith(fast)
	})
	r.round()
	if n := r.count(`SELECT count(*) FROM weir.awaiting`); n != 1 {
		t.Errorf("%d entries are left, want 1", n)
	}
}
