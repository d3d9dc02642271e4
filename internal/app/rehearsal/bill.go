package rehearsal

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/daemon"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Bill is what all usage of a test database comes to, whatever its billing period.
type Bill struct {
	Lines    []Line   `json:"billed"`
	Unbilled []string `json:"unbilled"` // usage that would wait for a person, and why
}

// Line is what a provider would bill a customer on one of its meters.
type Line struct {
	Customer string          `json:"customer"`
	Meter    string          `json:"meter"` // the event name
	Quantity decimal.Decimal `json:"quantity"`
	Lane     string          `json:"lane"`
}

// Billed enqueues all usage now, and adds up the items of the lanes that bill.
func Billed(ctx context.Context, db *admin.Database) (*Bill, error) {
	if err := refuseLive(ctx, db, db.Settings); err != nil {
		return nil, err
	}
	if err := daemon.Enqueue(ctx, db.Pool, db.Settings, db.Logger); err != nil {
		return nil, err
	}
	b := &Bill{Lines: []Line{}, Unbilled: []string{}}
	for _, lane := range db.BillingLanes("") {
		if err := b.addLane(ctx, db, lane); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(b.Lines, func(a, b Line) int {
		return cmp.Or(cmp.Compare(a.Customer, b.Customer), cmp.Compare(a.Meter, b.Meter))
	})
	problems, err := db.Settings.Usage.Followed().Problems(ctx, db)
	if err != nil {
		return nil, err
	}
	for _, p := range problems {
		if !p.Is(follow.Unrecorded) || len(b.Lines) == 0 { // Rails disables all triggers while it loads fixtures
			b.lacks("%s %s", p.Text, p.Fix)
		}
	}
	progress, err := report.ReadProgress(ctx, db)
	for _, s := range progress.Sources {
		if s.Problem != "" {
			b.lacks("rows of %s: %s", s.Relation(), s.Problem)
		} else if s.Uncounted && len(db.Settings.Usage.Meters) == 0 {
			b.lacks("rows of %s: the configuration has no usage.meters", s.Relation())
		}
	}
	for _, w := range progress.Waiting {
		if w.Held != "" {
			b.lacks("usage of meter %q is held as %s: see weir usage status", w.Meter, w.Held)
		}
	}
	return b, err
}

func (b *Bill) lacks(format string, args ...any) {
	b.Unbilled = append(b.Unbilled, fmt.Sprintf(format, args...))
}

// aheadSQL returns what the sums have yet to send. After a flush, those are the windows that haven't begun, as in a test
// that moves the application's clock.
const aheadSQL = `
SELECT w.tenant_key, a.address, a.mapping_version, w.last_at, w.total - w.emitted - coalesce(w.written_off, 0)
  FROM weir.windows w, weir.address(w) a
 WHERE w.aggregate IN ('sum', 'count') AND w.next_at IS NOT NULL AND w.held IS NULL
   AND a.address ->> 'lane' = $1
   AND a.address ->> 'mode' = $2`

func (b *Bill) addLane(ctx context.Context, db *admin.Database, lane string) error {
	c := db.Settings
	records, err := lanes.Offline(c, lane, db.Logger)
	if err != nil {
		return err
	}
	totals := map[Line]ledger.Total{}
	add := func(u ledger.Usage, event ledger.Event) {
		line := Line{Customer: u.Customer, Meter: u.Meter, Lane: lane}
		total := totals[line]
		total.Add(event)
		totals[line] = total
	}
	part := ledger.Part{DB: db.Pool, Lane: lane, Records: records}
	var unsent decimal.Decimal
	err = part.EachWindow(ctx, ledger.Windows{SQL: aheadSQL, Columns: []any{&unsent}}, func(_ string, u ledger.Usage) {
		add(u, ledger.Event{Value: unsent, At: u.At})
	})
	if err != nil {
		return err
	}
	all := ledger.Query{Items: ledger.OfAll, Since: time.Unix(0, 0), Remembers: c.Promises(lane).Remembers}
	_, err = ledger.Ledger{part}.Read(ctx, all, func(e *ledger.Entry) {
		switch {
		case e.Lacking != "", e.Abandoned, e.Cancel != nil:
		case e.Kind == ledger.Unreadable, e.State == machine.Quarantined, e.State == machine.Rejected:
			b.lacks("item %d of tenant %q can't be sent: see weir show %[1]d", e.ID, e.TenantKey)
		default:
			add(e.Usage, ledger.Event{Value: e.Value, At: e.At, Rank: e.Rank()})
		}
	})
	for line, total := range totals {
		formula := ledger.Sum
		for name, m := range c.Usage.Meters {
			if m.Lane == lane && m.Aggregate == "last" && c.Event(name) == line.Meter {
				formula = ledger.Last
			}
		}
		line.Quantity = total.Numbers(formula)[0]
		b.Lines = append(b.Lines, line)
	}
	return err
}
