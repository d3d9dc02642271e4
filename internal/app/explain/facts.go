package explain

import (
	"context"
	"encoding/json"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// source is a database while a report is read.
type source struct {
	Database
	err error // once it is set, the database is left out

	surroundings
	windows   []*window
	selected  selection
	items     []*items
	confirmed []*items // by the provider's sums, for each hour; only if the selection skips items

	unbilled    unbilled.Usage
	comparisons []follow.Comparison
	takenBack   []takenFromBill
	notes       []string // about those of the three that couldn't be read
	timedOut    bool     // that is why one of them couldn't
}

// goOnWithout notes that a part couldn't be read, unless err is nil. The database stays in the report.
func (d *source) goOnWithout(note string, err error) {
	if err != nil {
		d.notes = append(d.notes, note+": "+pgerr.Text(err)+".")
		d.timedOut = d.timedOut || IsTimeout(err)
	}
}

// surroundings is what a database knows before the usage is read.
type surroundings struct {
	now       time.Time
	tenants   []string        // of the customers
	cancelled []string        // identifiers
	used      []time.Time     // of the customers' first and latest usage, among others
	backdated bool            // some items were enqueued long after their usage
	periods   map[string]span // by weir's meter; "" for any other

	itemsGone   map[string]time.Time // by lane: earlier items may have been removed; nil if none was
	windowsGone bool                 // some were removed
	rowsGone    *time.Time           // those that were recorded until then
	uncounted   *time.Time           // when the oldest row was recorded that waits to be counted
}

// usualEarliness is how long before its period an item may be enqueued for a report to see it.
const usualEarliness = 35 * 24 * time.Hour

// usualLateness is how long after its period an item may be enqueued for the comparison of invoices to see it.
const usualLateness = 80 * 24 * time.Hour

// lateness returns how long after a period its items are looked for. Looking further costs time for each later month.
func (s *surroundings) lateness() time.Duration {
	if s.backdated {
		return 250 * 365 * 24 * time.Hour
	}
	return usualLateness
}

// sample is one of a customer's first or latest items.
type sample struct {
	Payload  json.RawMessage
	Enqueued time.Time
}

// extend notes the time of an item, if it has a plausible one.
func (s *surroundings) extend(item sample) {
	fields, _ := payload.Parse(item.Payload)
	second, problem := fields.Time("timestamp")
	at := time.Unix(second, 0).UTC()
	if problem != nil || at.Year() < 2000 || at.Year() > 2199 {
		return
	}
	s.backdated = s.backdated || item.Enqueued.Sub(at) > usualLateness
	s.used = append(s.used, at)
}

// lostItems reports whether a lane's items for usage of a time may have been removed.
func (s *surroundings) lostItems(lane string, at time.Time) bool {
	until, has := s.itemsGone[lane]
	return s.itemsGone != nil && (!has || at.Before(until))
}

// lostWindows reports whether windows of a time may have been removed. Each stays for at least 36 days.
func (s *surroundings) lostWindows(at time.Time) bool {
	return s.windowsGone && at.Before(s.now.AddDate(0, 0, -36))
}

// window is one or several windows, as sums.sql and series.sql return them.
type window struct {
	in               *source
	meter, aggregate string
	destination      struct{ Lane, Shadow, Free, Mode, Customer, Meter, Feature any }
	at               time.Time // places it in a period and an hour
	dimensions       *string   // for sums, nil unless the row only has the total of these dimensions
	source, tenant   string
	first, last      time.Time // of its usage
	rows             int64

	total, emitted, corrected, writtenOff decimal.Decimal
	items                                 int64 // that it has enqueued
	due                                   bool  // it will send what is left, unless it is held
	held                                  string
	freed                                 bool // it has left the rest unsent, since nobody pays
	behind                                bool // it makes no early item, since its latest item waits for a person

	names    string    // of the meter's dimensions
	repriced bool      // its period has an earlier line, of another price
	begins   time.Time // that period
	lowered  bool      // a person has corrected its maximum
	part     bool      // it has only the items that a window has sent before a bound, and no total

	ignored decimal.Decimal // of corrected, what the provider didn't count: it kept other values from before a failover
}

// adds reports whether the totals of such windows add up.
func (w *window) adds() bool { return w.aggregate != "last" && !w.peak() }

// peak reports whether the window has a maximum or unique keys, which are billed once for each period.
func (w *window) peak() bool { return w.aggregate == "max" || w.aggregate == "unique" }

// shadowed reports whether weir only counts the window, and another program reports its usage.
func (w *window) shadowed() bool { return w.destination.Shadow != nil && !w.free() }

// free reports whether nobody pays for what the window hasn't sent.
func (w *window) free() bool { return w.destination.Free != nil || w.freed && !w.due }

// counted reports whether weir only counts the window.
func (w *window) counted() bool { return w.free() || w.shadowed() }

// rest returns what the window hasn't sent or written off.
func (w *window) rest() decimal.Decimal { return w.total.Sub(w.emitted).Sub(w.writtenOff) }

func (d *source) readWindows(ctx context.Context, db machine.DB, bounds []time.Time) error {
	d.windows = nil
	for _, sql := range []string{metersSQL + sumsSQL, seriesSQL} {
		rows := fetch.Rows(ctx, db, "read the sums of raw usage", sql, ledger.Names(d.tenants), bounds)
		found, err := fetch.Collect(rows, func(row pgx.CollectableRow) (*window, error) {
			w := &window{in: d}
			columns := []any{&w.meter, &w.aggregate, &w.destination, &w.at, &w.dimensions, &w.source, &w.tenant, &w.first, &w.last, &w.rows,
				&w.total, &w.emitted, &w.corrected, &w.writtenOff, &w.items, &w.due, &w.held, &w.freed,
				&w.ignored, &w.behind, &w.names, &w.repriced, &w.begins, &w.lowered, &w.part}
			return w, row.Scan(columns[:len(row.FieldDescriptions())]...)
		})
		if err != nil {
			return err
		}
		d.windows = append(d.windows, found...)
	}
	return d.resolveFeatures(ctx, db)
}

const featureMetersSQL = `
SELECT w.n, r.rule ->> 'meter'
  FROM unnest($1::text[], $2::text[], $3::timestamptz[]) WITH ORDINALITY w (lane, feature, at, n),
       weir.feature_rule(w.lane, w.feature, NULL, NULL, w.at) r
 WHERE r.rule IS NOT NULL`

// resolveFeatures gives each window that has sent a feature the meter that the feature had at the time of its usage.
func (d *source) resolveFeatures(ctx context.Context, db machine.DB) error {
	var sent []*window
	var lanes, features []string
	var times []time.Time
	for _, w := range d.windows {
		lane, _ := w.destination.Lane.(string)
		feature, _ := w.destination.Feature.(string)
		if feature == "" || w.destination.Meter != nil || w.due && w.items == 0 {
			continue
		}
		sent = append(sent, w)
		lanes = append(lanes, lane)
		features = append(features, feature)
		times = append(times, w.last)
	}
	if len(sent) == 0 {
		return nil
	}
	var n int
	var meter string
	rows := fetch.Rows(ctx, db, "read the meters of features", featureMetersSQL, lanes, features, times)
	return rows.Each([]any{&n, &meter}, func() error {
		sent[n-1].destination.Meter = meter
		return nil
	})
}

// The kinds of items.
const (
	ofWindow    = ledger.Window
	own         = "own"         // a producer's
	copied      = "window_copy" // a window's, for a second lane that doesn't invoice
	carry       = ledger.Carry
	replacement = "replacement"
)

// items are those that item_sums.sql has added up in one row.
type items struct {
	in         *source
	account    account // without a meter, if it has a feature that the settings decide
	feature    string
	kind       string
	at         time.Time
	dimensions *string // nil unless the row only has the total of these dimensions
	tenant     string
	fate       Code       // why they don't count as sent; "" if they do
	attempted  *time.Time // first; all are on the same side of each time at which an invoice was fixed

	count, readable int64
	sum             decimal.Decimal
	last            time.Time
	level           decimal.Decimal // the value of the latest, unless they are summed
	summed          bool            // some weren't read one by one
}

func (d *source) readItems(ctx context.Context, db machine.DB, customers []string, bounds []time.Time, cancelled []string, fixed []time.Time, levels []string) (err error) {
	rows := fetch.Rows(ctx, db, "read items",
		packsSQL+bundlesSQL+summedSQL+itemsSQL+itemSumsSQL, customers, bounds, cancelled, d.selected.starts, d.selected.ends, d.selected.ids,
		fixed, d.lostWindows(bounds[0]), levels)
	d.items, err = fetch.Collect(rows, func(row pgx.CollectableRow) (*items, error) {
		i := &items{in: d}
		a := &i.account
		return i, row.Scan(&a.lane, &a.mode, &a.customer, &a.meter, &i.feature, &i.kind, &i.at, &i.dimensions, &i.tenant, &i.fate, &i.attempted,
			&i.count, &i.readable, &i.sum, &i.last, &i.level, &i.summed)
	})
	return err
}
