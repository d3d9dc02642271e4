package measure

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/retention"
)

// timers are the relay's timers of one interval. Those of the first fire at every start, so each other run counts
// with what it has read beyond an earlier one.
type timers struct {
	name    string
	perHour float64
	due     string        // makes them due
	done    string        // true once they have fired
	lasts   time.Duration // at least
	beyond  int           // the earlier run
}

const (
	// restSQL puts off all timers that the database schedules. Those of every minute are due.
	restSQL = `
UPDATE weir.audits SET next_at = now() + CASE WHEN kind IN ('items', 'problems') THEN interval '0' ELSE interval '50 minutes' END;
UPDATE weir.reconcilers SET next_pass_at = now() + interval '14 minutes', invoices_next_at = now() + interval '50 minutes', passes = 1`
	restedSQL = `SELECT count(*) = 2 FROM weir.audits WHERE kind IN ('items', 'problems') AND (kind = 'items' OR at > $1)`

	usageDue = `
UPDATE weir.audits SET next_at = now(), result = jsonb_set(result::jsonb, '{progress,sliced}', '"2000-01-01T00:00:00Z"')::json WHERE kind = 'usage';`
	usageDone    = `EXISTS (SELECT FROM weir.audits WHERE kind = 'usage' AND at > $1)`
	roundsDue    = `UPDATE weir.reconcilers SET next_pass_at = now(); UPDATE weir.audits SET next_at = now() WHERE kind LIKE 'periods/%';`
	roundsDone   = `EXISTS (SELECT FROM weir.reconcilers WHERE reads_at > $1) AND EXISTS (SELECT FROM weir.audits WHERE kind LIKE 'periods/%' AND at > $1 - interval '1 second')`
	listedDone   = `EXISTS (SELECT FROM weir.reconcilers WHERE seen_until > $1 - interval '1 hour')`
	invoicesDue  = `UPDATE weir.reconcilers SET invoices_next_at = now();`
	invoicesDone = `EXISTS (SELECT FROM weir.reconcilers WHERE invoices_next_at > $1 + interval '55 minutes')`
	DailyDue     = `UPDATE weir.reconcilers SET passes = 95, invoices_progress = invoices_progress || '{"swept_at": "2000-01-01T00:00:00Z"}';`
	countsDue    = `UPDATE weir.audits SET next_at = now() WHERE kind LIKE 'counts/%';`
	countsDone   = `EXISTS (SELECT FROM weir.audits WHERE kind LIKE 'counts/%' AND at > $1)`

	// aMinute lets each timer of a minute or less fire for one more minute than at the start.
	aMinute = 66 * time.Second
)

var daily = timers{name: "24 h: cleanup, sweep of invoices", perHour: 1.0 / 24, due: roundsDue + invoicesDue + DailyDue, done: roundsDone + " AND " + invoicesDone}

// A start counts as often as the most frequent timers that only it can make due: sweeps and the trimming of usage. The
// daily timers count together with the rounds that they are part of.
var allTimers = []timers{
	{name: "start; sweep, trim, retention", perHour: 6, done: "true"},
	{name: "10 min: audit of usage", perHour: 6, due: usageDue, done: usageDone},
	{name: "15 min: reconciling, periods", perHour: 4, due: roundsDue, done: roundsDone},
	{name: "1 h: invoices", perHour: 1, due: invoicesDue, done: invoicesDone},
	daily,
	{name: "1 min: checks, audit of items, gauges", perHour: 60, done: "true", lasts: aMinute},
	{name: "6 h: audit of counts", perHour: 1.0 / 6, due: countsDue, done: countsDone, lasts: aMinute, beyond: 5},
}

// MeasureYears compares the pages that an idle relay reads with one year of history and with ten.
func MeasureYears(ctx context.Context, o YearsOptions) (*Years, error) {
	if o.URL != "" {
		return nil, errors.New("weir bench years fills two databases of its own: leave out --database-url")
	}
	if o.Items < 1000 {
		return nil, fmt.Errorf("a year of %d items is too little to measure: set --items to 1000 or more", o.Items)
	}
	o.Default(map[string]string{"fsync": "off", "full_page_writes": "off", "autovacuum": "off", "max_wal_size": "1GB"})
	y := &Years{Unconfirmed: o.Unconfirmed, Goal: 1.5}
	var errs [2]error
	var both sync.WaitGroup
	var output sync.Mutex
	for i, years := range []int{1, 10} {
		own := o
		own.Log = LockedWriter{&output, o.Log}
		own.Progress = func(step string) {
			output.Lock()
			defer output.Unlock()
			o.Progress(fmt.Sprintf("%d items: %s", years*o.Items, step))
		}
		both.Go(func() { y.Sizes[i], errs[i] = measureHistory(ctx, years, own) })
	}
	both.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	y.judge()
	return y, nil
}

func measureHistory(ctx context.Context, years int, o YearsOptions) (h History, err error) {
	r, err := SetUp(ctx, o.Options)
	if err != nil {
		return h, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	stripe := Serve(0, "jobs")
	r.DeferFunc(stripe.Close)
	keep, lane := "100000h", "stripe"
	if o.Unconfirmed {
		keep, lane = "1600h", "broker"
	}
	c := RelaySettings{Name: "stripe", Lane: StripeLane(stripe.Address, 4) + "\nkeep: " + keep, reconciles: true,
		others: "broker: {type: 'null', keep: " + keep + "}",
		Usage:  "{keep_windows: 100000h, meters: {requests: {lane: stripe}, jobs: {lane: " + lane + "}}}"}

	h.Items = years * o.Items
	if h.Bytes, err = r.age(ctx, c, years, o); err != nil {
		return h, err
	}
	for _, t := range allTimers {
		if o.Quick && t.lasts > 0 {
			break
		}
		r.Step(t.name)
		run := Run{Timers: t.name}
		if run.Tables, err = r.fire(ctx, c, t); err != nil {
			return h, fmt.Errorf("%s: %w", t.name, err)
		}
		for pages := range maps.Values(run.Tables) {
			run.Pages += pages
		}
		if run.PerHour = t.perHour * float64(run.Pages); len(h.Runs) > 0 {
			run.PerHour = t.perHour * float64(max(0, run.Pages-h.Runs[t.beyond].Pages))
		}
		h.Runs, h.PerHour = append(h.Runs, run), h.PerHour+run.PerHour
	}
	return h, nil
}

// age adds the history, and does what relays would have done meanwhile: packing, the first audits, and a day's cleanup.
func (r *Rig) age(ctx context.Context, c RelaySettings, years int, o YearsOptions) (b Bytes, err error) {
	db, err := r.Connect(ctx, nil)
	if err != nil {
		return b, err
	}
	defer db.Close(ctx)
	r.Step("adding the past years' data")
	if err := addHistory(ctx, db, years, o); err != nil {
		return b, err
	}
	if b, err = ReadBytes(ctx, db, years*o.Items); err != nil {
		return b, err
	}
	r.Step("packing")
	if _, err := retention.Pack(ctx, db, "stripe"); err != nil {
		return b, err
	}
	r.Step("letting the relay read the data for the first time")
	if _, err := audit.Items(ctx, db, 1000*time.Hour, false); err != nil {
		return b, err
	}
	if _, err := db.Exec(ctx, `INSERT INTO weir.audits (kind, next_at) VALUES ('counts/`+Slot+`', now())`); err != nil {
		return b, err
	}
	// A relay that sorts a long list of accepted items sends no statement for a while, and would seem to be finished.
	first := timers{done: strings.Join([]string{usageDone, roundsDone, listedDone, invoicesDone}, " AND ")}
	for _, t := range []timers{first, daily} {
		if _, err := r.fire(ctx, c, t); err != nil {
			return b, err
		}
	}
	if _, err = db.Exec(ctx, `VACUUM (ANALYZE)`); err == nil {
		_, err = db.Exec(ctx, `SELECT pg_stat_force_next_flush()`) // or this connection's pages would count for a later run
	}
	return b, err
}

// quietFor is how long a relay must have sent no statement to be finished. Its jobs pause for up to a second.
const quietFor = 2500 * time.Millisecond

// worksSQL reports whether a relay has sent a statement since $2, other than its question for the end of the WAL. That
// one comes every second, and hides the statement before it, so ask often.
const worksSQL = `
SELECT EXISTS (SELECT FROM pg_stat_activity
                WHERE backend_type = 'client backend' AND application_name <> $1
                  AND query NOT LIKE '%pg_current_wal_flush_lsn%' AND (state <> 'idle' OR state_change > $2))`

// fire runs a relay until the timers have fired, and returns the pages that it has read of each table and its indexes.
// A backend reports them at the latest when it ends, so the relay is stopped.
func (r *Rig) fire(ctx context.Context, c RelaySettings, t timers) (map[string]int64, error) {
	var began time.Time
	for sql := range strings.SplitSeq(strings.TrimSuffix(restSQL+";"+t.due, ";"), ";") {
		if _, err := r.Pool.Exec(ctx, sql); err != nil {
			return nil, err
		}
	}
	before, err := r.pages(ctx)
	if err == nil {
		err = r.Pool.QueryRow(ctx, `SELECT now()`).Scan(&began)
	}
	if err != nil {
		return nil, err
	}
	relay, err := r.Start(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := wait.For(ctx, t.lasts); err != nil {
		return nil, err
	}
	worked := time.Now()
	err = relay.Await(ctx, func() (bool, error) {
		works, err := fetch.Value[bool](ctx, r.Pool, "look for the relay's statements", worksSQL, ApplicationName, worked)
		if works {
			worked = time.Now()
		}
		if err != nil || time.Since(worked) < quietFor {
			return false, err
		}
		return fetch.Value[bool](ctx, r.Pool, "check whether the relay's background jobs are done", `SELECT (`+restedSQL+`) AND `+t.done, began)
	})
	if err := errors.Join(err, relay.Stop()); err != nil {
		return nil, err
	}
	after, err := r.pages(ctx)
	for table := range after {
		if after[table] -= before[table]; after[table] == 0 {
			delete(after, table)
		}
	}
	return after, err
}

// pages returns the hits and reads of each table with its indexes, once no relay is connected. It leaves out weir.audits
// and weir.reconcilers, which the bench itself keeps reading: they have a few rows.
func (r *Rig) pages(ctx context.Context) (pages map[string]int64, err error) {
	err = wait.Until(ctx, 50*time.Millisecond, func() (alone bool, err error) {
		err = r.Pool.QueryRow(ctx, `SELECT NOT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name <> $1)`, ApplicationName).Scan(&alone)
		return alone, err
	})
	if err == nil {
		err = r.Pool.QueryRow(ctx, `
SELECT json_object_agg(relname, heap_blks_hit + heap_blks_read + coalesce(idx_blks_hit + idx_blks_read, 0)
                                + coalesce(toast_blks_hit + toast_blks_read + tidx_blks_hit + tidx_blks_read, 0))
  FROM pg_statio_user_tables
 WHERE schemaname = 'weir' AND relname NOT IN ('audits', 'reconcilers')`).Scan(&pages)
	}
	return pages, err
}
