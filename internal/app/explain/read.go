package explain

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/prospect"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// reader makes one report.
type reader struct {
	*Report
	config  Config
	q       Query
	sources sources

	outlining bool // it reads no item: see ReadOutline

	lines     []*line
	aliases   aliases
	cancelled []string // identifiers
	levels    []string // meters and features whose items must be read one by one
	books     []*book  // of the bills
}

// newReader checks a query, and returns the reader for it.
func newReader(c Config, q Query) (*reader, error) {
	q.Name, q.Hour = strings.TrimSpace(q.Name), q.Hour.UTC().Truncate(time.Hour)
	switch {
	case q.Name == "":
		return nil, fmt.Errorf("%w: name a tenant, a customer or an invoice", ErrQuery)
	case q.Hour.IsZero() && (q.Rows || q.Next != "" || q.Skip != 0):
		return nil, fmt.Errorf("%w: items and rows are shown for one hour at a time, so choose the hour with --hour", ErrQuery)
	case q.Skip < 0 || q.Skip > maxSkip:
		return nil, fmt.Errorf("%w: --skip must be between 0 and %d. To see more items, use weir list", ErrQuery, maxSkip)
	case slices.ContainsFunc([]time.Time{q.At, q.Hour}, func(t time.Time) bool { return !t.IsZero() && (t.Year() < 2000 || t.Year() > 2199) }):
		return nil, fmt.Errorf("%w: name a time in the years 2000 to 2199", ErrQuery)
	}
	r := &reader{Report: &Report{Name: q.Name, Bills: []*Bill{}, Invoices: []Listed{}}, config: c, q: q, sources: sources{patience: c.Patience}}
	for _, d := range c.Databases {
		r.sources.all = append(r.sources.all, &source{Database: d})
	}
	return r, nil
}

// findBooks finds the customers and the periods that the query names, and reads their usage.
func (r *reader) findBooks(ctx context.Context) error {
	if err := r.find(ctx); err != nil {
		return err
	}
	r.joinAliases()
	r.Customers = ledger.Names(r.Customers)
	at := cmp.Or(r.q.At, r.q.Hour)
	err := r.readPeriods(ctx, at)
	if _, latest := r.extent(); err == nil && len(r.books) == 0 && at.IsZero() && r.Kind != "invoice" && !latest.IsZero() && latest.Before(r.At) {
		err = r.readPeriods(ctx, latest)
	}
	return err
}

// Read returns the report for a query.
func Read(ctx context.Context, c Config, q Query) (*Report, error) {
	r, err := newReader(c, q)
	if err != nil {
		return nil, err
	}
	if err := r.findBooks(ctx); err != nil {
		return nil, err
	}
	for _, b := range r.books {
		r.Bills = append(r.Bills, b.bill())
	}
	if !r.q.Hour.IsZero() {
		if err := r.readHour(ctx); err != nil {
			return nil, err
		}
	}
	if err := r.sources.readUnbilled(ctx); err != nil {
		return nil, err
	}
	r.addUnbilled()
	if err := r.readTables(ctx); err != nil {
		return nil, err
	}
	if err := r.readTakenBack(ctx); err != nil {
		return nil, err
	}
	r.frame()
	r.Report.reader = r
	r.Names, err = r.named(ctx, namesSQL, r.Tenants)
	return r.Report, cmp.Or(err, ctx.Err())
}

// tenantsSQL returns the tenants of the customers $1, their first and latest items, and what was cancelled since
// a year before $2. A customer may be its own tenant.
const tenantsSQL = `
SELECT $1::text[] || ARRAY(SELECT tenant_key COLLATE "default" FROM unnest($1::text[]) c, weir.customers WHERE hashtext(customer) = hashtext(c) AND customer = c)
       || ARRAY(SELECT tenant_key COLLATE "default" FROM unnest($1::text[]) c, weir.payers
                 WHERE hashtext(customer) = hashtext(c) AND customer = c),
       (SELECT json_agg(e)
               FROM unnest($1::text[]) c, LATERAL (
                    (SELECT o.payload, o.inserted_at AS enqueued FROM weir.outbox o WHERE ` + ledger.IndexedSQL + ` AND ` + ledger.CustomerSQL + ` = hashtext(c) ORDER BY o.inserted_at LIMIT 20)
                     UNION ALL
                    (SELECT o.payload, o.inserted_at AS enqueued FROM weir.outbox o WHERE ` + ledger.IndexedSQL + ` AND ` + ledger.CustomerSQL + ` = hashtext(c) ORDER BY o.inserted_at DESC LIMIT 20)
                     UNION ALL
                    SELECT jsonb_build_object('customer', customer, 'timestamp', date_part('epoch', at)::bigint), at
                      FROM ((SELECT customer, used_from, used_until FROM weir.packs WHERE hashtext(customer) = hashtext(c) ORDER BY inserted_until LIMIT 20)
                             UNION ALL
                            (SELECT customer, used_from, used_until FROM weir.packs WHERE hashtext(customer) = hashtext(c) ORDER BY inserted_until DESC LIMIT 20)) k,
                           unnest(ARRAY[used_from, used_until]) at) e
              WHERE e.payload ->> 'customer' = c),
       ARRAY(SELECT o.payload ->> 'cancel'
               FROM weir.outbox o
              WHERE ` + ledger.IndexedSQL + ` AND ` + ledger.CustomerSQL + ` = hashtext('') AND o.inserted_at > coalesce($2::timestamptz, now()) - interval '13 months'
                AND o.subject_kind = 'adjustment' AND o.payload ->> 'cancel' IS NOT NULL
                AND (SELECT state IN ('accepted', 'confirmed') FROM weir.deliveries WHERE id = o.id))`

// hashingSQL has a transaction group by hashing. The planner can't know that the groups are few, and sorting takes three times as long.
const hashingSQL = `SELECT set_config('enable_sort', 'off', true), set_config('work_mem', '32MB', true)`

// readCalendar reads the periods at a moment, which may be zero.
func (r *reader) readCalendar(ctx context.Context, at time.Time) (*calendar, error) {
	c := &calendar{at: at.UTC(), lines: r.lines, periods: map[string]span{}}
	var moment *time.Time
	if r.Kind == "invoice" {
		c.invoice = r.Name
		for _, l := range r.lines {
			if l.Invoice == r.Name {
				moment = &l.Start
			}
		}
	}
	if !at.IsZero() {
		moment = &at
	}
	err := r.sources.each(ctx, func(ctx context.Context, d *source) error {
		var samples []sample
		err := fetch.Rows(ctx, d.Pool, "read the tenants", tenantsSQL, r.Customers, moment).
			One(&d.tenants, &samples, &d.cancelled)
		if err != nil {
			return err
		}
		d.tenants = ledger.Names(d.tenants, r.Tenants)
		err = fetch.Rows(ctx, d.Pool, "read the billing periods",
			metersSQL+surroundingsSQL, d.tenants, r.Customers, moment).
			One(&d.now, &d.used, &d.periods, &d.itemsGone, &d.windowsGone, &d.rowsGone, &d.uncounted)
		for _, item := range samples {
			d.extend(item)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	r.cancelled = nil
	for _, d := range r.sources.all {
		r.cancelled = ledger.Names(r.cancelled, d.cancelled)
	}
	for _, d := range r.sources.read() {
		for meter, s := range d.periods {
			s.From = s.From.UTC().Truncate(time.Minute)
			s.To = s.To.UTC().Truncate(time.Minute)
			d.periods[meter] = s
			if before, has := c.periods[meter]; !has || s.Known && !before.Known {
				c.periods[meter] = s
			}
		}
	}
	if c.at.IsZero() && c.invoice == "" {
		c.at = r.now()
	}
	return c, nil
}

// readLater adds the periods that begin within the query's hour to a calendar.
func (r *reader) readLater(ctx context.Context, c *calendar) (err error) {
	next, found := c.nextChange(r.q.Hour.Add(time.Hour))
	if !found {
		return nil
	}
	if c.later, err = r.readCalendar(ctx, next); err != nil {
		return err
	}
	return r.readLater(ctx, c.later)
}

// readPeriods reads the usage of the periods at a moment, which may be zero, and sorts it into books. A query that names
// only an hour gets all periods of that hour.
func (r *reader) readPeriods(ctx context.Context, at time.Time) error {
	c, err := r.readCalendar(ctx, at)
	if err == nil && r.q.At.IsZero() && !r.q.Hour.IsZero() {
		err = r.readLater(ctx, c)
	}
	if err != nil {
		return err
	}
	r.At, r.books = c.at, nil
	bounds := c.bounds()
	if len(bounds) == 0 {
		return nil
	}
	if err := r.readBooks(ctx, c, bounds); err != nil || r.outlining {
		return err
	}
	if r.levels = r.summedLevels(); len(r.levels) > 0 {
		if err := r.readBooks(ctx, c, bounds); err != nil {
			return err
		}
	}
	if err := r.readHolds(ctx); err != nil {
		return err
	}
	return r.readProspects(ctx)
}

// readHolds finds the books whose usage is held, since two subscriptions would bill it.
func (r *reader) readHolds(ctx context.Context) error {
	states, err := periods.States(ctx, r.sources.read()[0].Pool)
	for _, s := range states {
		for _, hold := range s.Holds() {
			for _, b := range r.books {
				named := slices.Contains(r.aliases.of(b.account), hold.Customer)
				if named && b.lane == s.Lane && b.meter == hold.Event && hold.Since.Before(b.To) {
					b.doubled = hold.Since
				}
			}
		}
	}
	return err
}

// readProspects asks whether an invoice awaits the end of each book. The first database knows all subscriptions.
func (r *reader) readProspects(ctx context.Context) error {
	var usage []prospect.Used
	for _, b := range r.books {
		at := ledger.Earlier(b.now, b.To.Add(-time.Second))
		usage = append(usage, prospect.Used{Lane: b.lane, Customer: b.customer, Meter: b.meter, At: at})
	}
	all, err := prospect.Read(ctx, r.sources.read()[0].Pool, nil, 0, usage...)
	for i, p := range all {
		if r.books[i].line == nil {
			r.books[i].prospect = p
		}
	}
	return err
}

// summedLevels returns the meters and features of the items that were read as sums, and have turned out to be levels.
func (r *reader) summedLevels() (names []string) {
	for _, b := range r.books {
		if !b.levelled() {
			continue
		}
		for _, i := range b.items {
			if i.summed {
				names = append(names, i.account.meter, i.feature)
			}
		}
	}
	return ledger.Names(names)
}

// readBooks reads the usage between some bounds, and sorts it into books.
func (r *reader) readBooks(ctx context.Context, c *calendar, bounds []time.Time) error {
	r.books = nil
	err := r.forItems().each(ctx, func(ctx context.Context, d *source) error {
		return pgx.BeginTxFunc(ctx, d.Pool, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, hashingSQL); err != nil {
				return fetch.Wrap("read usage", err)
			}
			if r.outlining {
				return r.readTotals(ctx, tx, d, bounds)
			}
			return r.readUsage(ctx, tx, d, bounds, c.fixed())
		})
	})
	if err != nil {
		return err
	}
	r.sort(c)
	return nil
}

// ItemsPatience is how long one of several databases may take to read a customer's items.
const ItemsPatience = time.Hour

// forItems returns the sources for a step that reads items. Those have answered before, so a slow one isn't hanging.
func (r *reader) forItems() sources {
	if r.outlining {
		return r.sources
	}
	return sources{all: r.sources.all, patience: ItemsPatience}
}

// readUsage reads a database's items and windows between some bounds. fixed are the times at which invoices were fixed.
func (r *reader) readUsage(ctx context.Context, db machine.DB, d *source, bounds, fixed []time.Time) error {
	if err := r.selectItems(ctx, db, d, bounds); err != nil {
		return err
	}
	if err := d.readItems(ctx, db, r.Customers, bounds, r.cancelled, fixed, ledger.Names(r.levels, r.config.oneByOne)); err != nil {
		return err
	}
	for _, i := range d.items { // a tenant may have had this customer only then
		if i.kind == ofWindow && i.dimensions == nil {
			d.tenants = append(d.tenants, i.tenant)
		}
	}
	return d.readWindows(ctx, db, bounds)
}

// now returns the time by the clock of the first database that was read.
func (r *reader) now() time.Time { return r.sources.read()[0].now.UTC() }

// extent returns about when the customers' usage begins and ends; zero if they have none.
func (r *reader) extent() (first, latest time.Time) {
	var times []time.Time
	for _, d := range r.sources.read() {
		times = append(times, d.used...)
	}
	for _, l := range r.lines {
		if l.bills() {
			times = append(times, l.Start, l.End.Add(-time.Minute))
		}
	}
	if times = ordered(times); len(times) == 0 {
		return first, latest
	}
	return times[0], times[len(times)-1]
}

// meter returns the provider's meter of a payload that names a meter or a feature.
func (r *reader) meter(lane, meter, feature string) string {
	return cmp.Or(meter, r.config.Lanes[lane].Features[feature], feature)
}
