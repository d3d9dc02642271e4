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

// Bill is what all usage of a test database comes to, whatever its billing period, and what else is enqueued there.
type Bill struct {
	Lines    []Line    `json:"billed"`
	Messages []Message `json:"messages"`
	Unbilled []string  `json:"unbilled"` // what would never be sent or billed as it is, and why

	// Unrecorded are those of Unbilled that are about rows which were written while weir's triggers were off.
	Unrecorded []string `json:"-"`
}

// Billed enqueues all usage now, adds up the items of the lanes that bill, and lists those of the others.
// otherLanes are sent by a program with other settings.
func Billed(ctx context.Context, db *admin.Database, otherLanes ...string) (*Bill, error) {
	if err := refuseLive(ctx, db, db.Settings); err != nil {
		return nil, err
	}
	if err := daemon.Enqueue(ctx, db.Pool, db.Settings, db.Logger); err != nil {
		return nil, err
	}
	b := &Bill{Lines: []Line{}, Messages: []Message{}, Unbilled: []string{}}
	if err := b.addItems(ctx, db, otherLanes); err != nil {
		return nil, err
	}
	for _, lane := range db.BillingLanes("") {
		if err := b.addLane(ctx, db, lane); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(b.Lines, func(a, b Line) int {
		return cmp.Or(cmp.Compare(a.Customer, b.Customer), cmp.Compare(a.Meter, b.Meter))
	})
	b.checkMeters(db.Settings)
	if err := b.checkDimensions(ctx, db); err != nil {
		return nil, err
	}
	if err := b.checkOutboxTables(ctx, db); err != nil {
		return nil, err
	}
	problems, err := db.Settings.Usage.Followed().Problems(ctx, db)
	if err != nil {
		return nil, err
	}
	for _, p := range problems {
		why := p.Text + " " + p.Fix
		if p.Is(follow.Unrecorded) {
			if len(b.Lines) > 0 { // Rails disables all triggers while it loads fixtures
				continue
			}
			b.Unrecorded = append(b.Unrecorded, why)
		}
		b.lacks("%s", why)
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
			b.lacks("usage of meter %q can't be billed yet (reason: %s): see weir usage status", w.Meter, w.Held)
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
SELECT w.tenant_key, a.address, a.mapping_version, w.last_at, w.total - w.emitted - coalesce(w.written_off, 0),
       w.dimensions::jsonb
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
	events := map[[2]string][]event{} // by customer and meter
	add := func(u ledger.Usage, e event) {
		account := [2]string{u.Customer, u.Meter}
		events[account] = append(events[account], e)
	}
	part := ledger.Part{DB: db.Pool, Lane: lane, Records: records}
	var unsent decimal.Decimal
	var dimensions map[string]string
	err = part.EachWindow(ctx, ledger.Windows{SQL: aheadSQL, Columns: []any{&unsent, &dimensions}}, func(_ string, u ledger.Usage) {
		add(u, event{Value: unsent, At: u.At, dimensions: dimensions})
		dimensions = nil // the next row gets a map of its own
	})
	if err != nil {
		return err
	}
	limits := lanes.MaxValues(c, lane, db.Pool)
	all := ledger.Query{Items: ledger.OfAll, Since: time.Unix(0, 0), Remembers: c.Promises(lane).Remembers}
	_, err = ledger.Ledger{part}.Read(ctx, all, func(e *ledger.Entry) {
		switch {
		case e.Lacking != "", e.Abandoned, e.Cancel != nil:
		case e.State == machine.Quarantined, e.State == machine.Rejected: // addItems has named it
		case e.Kind == ledger.Unreadable:
			b.lacks("%s can't be sent: %s", itemName(e.ID, e.SubjectRef, e.TenantKey), whyUnreadable(&e.Item))
		default:
			e.FirstAttempt = e.Untried
			if held := limits.Hold(ctx, &e.Item, e.Meter, e.Value.String()); held != nil && !e.Arrived() {
				b.lacks("%s would be held until you approve it: %s", itemName(e.ID, e.SubjectRef, e.TenantKey), held.Detail)
				return
			}
			add(e.Usage, event{Value: e.Value, At: e.At, Rank: e.Rank(), dimensions: dimensionsOf(e.Payload)})
		}
	})
	for account, events := range events {
		line := Line{Customer: account[0], Meter: account[1], Lane: lane, formula: ledger.Sum, events: events}
		for name, m := range c.Usage.Meters {
			if m.Lane == lane && m.Aggregate == "last" && c.Event(name) == line.Meter {
				line.formula = ledger.Last
			}
		}
		line.addUp()
		b.Lines = append(b.Lines, line)
	}
	return err
}
