package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
)

// AgingOptions are the options of MeasureAging.
type AgingOptions struct {
	measure.Options
	Customers []int // in each run
	Daily     int   // events that an average customer makes in a day
}

// A relay runs every 18 hours, which is about what it packs at once when it runs all the time. One run is at the renewal.
const (
	agingStep  = 18 * time.Hour
	agingSteps = 54
)

var agingStart = founded.Add(6 * time.Hour)

// MeasureAging bills outbox rows with default retention for 40 days, and then lets the lane's keep pass.
func MeasureAging(ctx context.Context, o AgingOptions) (*Aging, error) {
	if o.URL != "" || o.Prefill > 0 {
		return nil, errors.New("aging sets the clock of a private cluster, and fills it: leave out the database and --prefill")
	}
	o.Default(map[string]string{"full_page_writes": "on", "autovacuum": "off", "max_wal_size": "8GB"})
	report := &Aging{}
	for _, n := range o.Customers {
		if n < 1 {
			return nil, fmt.Errorf("%d customers are too few: take 1 or more", n)
		}
		c, err := openCompany(ctx, o.Options, n)
		if err != nil {
			return nil, err
		}
		a := ager{business: c, perDay: n * o.Daily, size: &AgingSize{Customers: n}}
		if err := errors.Join(a.live(ctx), c.cleanup.Close()); err != nil {
			return nil, fmt.Errorf("%d customers: %w", n, err)
		}
		report.Sizes = append(report.Sizes, a.size)
	}
	return report, nil
}

// ager takes one company through its days.
type ager struct {
	*business
	perDay int // events
	size   *AgingSize
	empty  map[string]float64 // the bytes of each table before the first item
}

func (a *ager) live(ctx context.Context) error {
	if err := a.begin(ctx); err != nil {
		return err
	}
	before, err := a.serverCPU(ctx)
	if err != nil {
		return err
	}
	for step := range agingSteps {
		from := agingStart.Add(time.Duration(step) * agingStep)
		if step%9 == 0 {
			a.Step(fmt.Sprintf("%d customers: %s", a.payers, from.Format("January 2")))
		}
		if err := a.pass(ctx, from); err != nil {
			return fmt.Errorf("on %s: %w", from.Format(time.DateOnly), err)
		}
	}
	after, err := a.serverCPU(ctx)
	if err != nil {
		return err
	}
	a.size.ServerCPU = (after - before).Seconds()
	for _, next := range []func(context.Context) error{a.readAged, a.probeIndexes, a.outliveKeep} {
		if err := next(ctx); err != nil {
			return err
		}
	}
	return nil
}

// ownRequestsSQL gives each item a request id of its own, as at a steady rate. A backlog's items would share theirs.
const ownRequestsSQL = `
CREATE EXTENSION pg_stat_statements SCHEMA public;
CREATE FUNCTION public.own_request() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.provider_ref := left(NEW.provider_ref, -14) || translate(left(encode(sha256(int8send(NEW.id)), 'base64'), 14), '+/', 'aZ');
    RETURN NEW;
END $$;
CREATE TRIGGER own_request BEFORE UPDATE ON weir.deliveries FOR EACH ROW
  WHEN (OLD.provider_ref IS NULL AND NEW.provider_ref IS NOT NULL) EXECUTE FUNCTION public.own_request()`

// begin subscribes the customers. The settings are the defaults, except that each step's backlog takes the stream at once.
func (a *ager) begin(ctx context.Context) (err error) {
	stripe := fmt.Sprintf("key: %s, url: %q, stream: true", stage.Key, a.api.URL)
	meter := url.Values{"display_name": {"tokens"}, "event_name": {"tokens"}, "default_aggregation[formula]": {"sum"}}
	err = errors.Join(a.writeGuideSettings(a.URL, stripe, ""), stage.Execute(ctx, a.URL, ownRequestsSQL),
		a.stripe.Call(http.MethodPost, "/v1/billing/meters", meter, &struct{}{}))
	if err != nil {
		return err
	}
	if err := a.subscribe(); err != nil {
		return err
	}
	if err := a.runAt(ctx, agingStart); err != nil {
		return err
	}
	a.empty, err = a.tableBytes(ctx)
	return err
}

// eventsSQL enqueues $1 events of the hour that is ending. The nth customer makes about 1/n as many as the first.
const eventsSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload, inserted_at)
SELECT customer, gen_random_uuid(), 'live',
       jsonb_build_object('customer', 'cus_' || customer, 'meter', 'tokens', 'value', ceil(5000 * random())::text,
                          'timestamp', floor(extract(epoch FROM now()) - 3500 * back)::bigint),
       now() - back * interval '50 seconds'
  FROM (SELECT floor(({payers} + 1) ^ random()) AS customer, random() AS back FROM generate_series(1, $1::int) ORDER BY 2 DESC) e`

const vacuumSQL = `
VACUUM (ANALYZE) weir.outbox, weir.deliveries, weir.packs, weir.packed_ids, weir.packed_identities,
       weir.awaiting, weir.buckets, weir.reconcilers`

// pass lets one step pass. Each of its parts follows a checkpoint, since they are hours apart on a real server.
func (a *ager) pass(ctx context.Context, from time.Time) error {
	until := from.Add(agingStep)
	enqueue := func() error {
		for at := from.Add(time.Hour); !at.After(until); at = at.Add(time.Hour) {
			due := int(float64(a.perDay) * at.Sub(agingStart).Hours() / 24)
			if err := errors.Join(a.clock.Jump(at.Add(-time.Minute)), a.exec(ctx, eventsSQL, due-a.size.Items)); err != nil {
				return err
			}
			a.size.Items = due
		}
		return a.runAt(ctx, until)
	}
	if err := a.logged(ctx, &a.size.WAL.Relay, enqueue); err != nil {
		return err
	}
	return a.logged(ctx, &a.size.WAL.Vacuum, func() error { return a.exec(ctx, vacuumSQL) })
}

// logged makes a checkpoint, and adds the bytes of WAL that do writes then.
func (a *ager) logged(ctx context.Context, bytes *float64, do func() error) error {
	const positionSQL = `SELECT (pg_current_wal_insert_lsn() - '0/0')::float8`
	var before, after float64
	if err := errors.Join(a.exec(ctx, `CHECKPOINT`), a.Pool.QueryRow(ctx, positionSQL).Scan(&before)); err != nil {
		return err
	}
	err := errors.Join(do(), a.Pool.QueryRow(ctx, positionSQL).Scan(&after))
	*bytes += after - before
	return err
}

// runAt has weir run --once do all that is due at a time.
func (a *ager) runAt(ctx context.Context, at time.Time) error {
	// The skipped time would look like a restore.
	if err := errors.Join(a.clock.Jump(at), a.exec(ctx, `UPDATE weir.home SET seen_at = now()`)); err != nil {
		return err
	}
	once := a.Weir()
	once.Args = []string{"--once"}
	relay, err := process.Start(once)
	if err != nil {
		return err
	}
	var last process.Cost
	err = wait.Until(ctx, 20*time.Millisecond, func() (bool, error) {
		if cost, err := relay.Cost(); err == nil && cost.MaxRSS > 0 { // else it has just ended
			last = cost
		}
		return relay.Ended() != nil, nil
	})
	if err != nil {
		return errors.Join(err, relay.Kill())
	}
	a.size.RelayCPU += last.CPU.Seconds()
	a.size.MaxRSS = max(a.size.MaxRSS, last.MaxRSS)
	return relay.Wait()
}

func (a *ager) serverCPU(ctx context.Context) (time.Duration, error) {
	var pid int
	if err := a.Pool.QueryRow(ctx, `SELECT pg_backend_pid()`).Scan(&pid); err != nil {
		return 0, err
	}
	return process.FamilyCPU(pid)
}

const tableBytesSQL = `
SELECT jsonb_object_agg(relname, pg_total_relation_size(oid))
  FROM pg_class
 WHERE relnamespace = 'weir'::regnamespace AND relkind = 'r' AND NOT relispartition`

// tableBytes returns how much each of weir's tables has grown, with its indexes and TOAST.
func (a *ager) tableBytes(ctx context.Context) (grown map[string]float64, err error) {
	err = a.Pool.QueryRow(ctx, tableBytesSQL).Scan(&grown)
	for table := range grown {
		grown[table] = max(0, grown[table]-a.empty[table])
	}
	return grown, err
}

const agedSQL = `
SELECT (SELECT coalesce(sum(items), 0) FROM weir.packs),
       (SELECT count(*) FROM weir.outbox WHERE inserted_at < now() - interval '3 days'),
       (SELECT count(*) FROM weir.invoice_lines WHERE status = 'equal'),
       (SELECT count(*) FROM weir.drifts),
       coalesce(sum((payload ->> 'value')::bigint), 0), count(*) FILTER (WHERE state <> 'confirmed'),
       (SELECT coalesce(sum(wal_bytes), 0)::float8 FROM public.pg_stat_statements
         WHERE query ~ '^SELECT weir\.(pack|plan_packs|sink_identities)\(')
  FROM weir.items
 WHERE to_timestamp((payload ->> 'timestamp')::bigint) < {founded} + interval '1 month'`

// readAged reads what the 40 days have left.
func (a *ager) readAged(ctx context.Context) error {
	s := a.size
	err := a.Pool.QueryRow(ctx, a.sized(agedSQL)).
		Scan(&s.Packed, &s.Overdue, &s.EqualLines, &s.Drifts, &s.Used, &s.Unconfirmed, &s.WAL.Packing)
	if err != nil {
		return err
	}
	lines, err := a.stripe.Finalized()
	if err != nil {
		return err
	}
	for _, l := range lines {
		s.Invoiced += l.Quantity
	}
	if s.Aged, err = a.tableBytes(ctx); err != nil {
		return err
	}
	s.YoungBytes = (s.Aged["outbox"] + s.Aged["deliveries"]) / float64(a.perDay)
	delete(s.Aged, "outbox")
	delete(s.Aged, "deliveries")
	return nil
}

// indexesSQL returns the indexes that an insert may write, and their files.
const indexesSQL = `
SELECT jsonb_object_agg(indexrelid::regclass::text,
                        replace(encode(pg_read_binary_file(pg_relation_filepath(indexrelid)), 'base64'), chr(10), ''))
  FROM pg_index
 WHERE indrelid IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass)`

const (
	pageBytes = 8192
	// checkpointsADay is Postgres's default.
	checkpointsADay = 24 * 12
)

// probeIndexes finds the indexes of which an hour's inserts change most pages. Between the checkpoints of a real server,
// most inserts are the first to change their page there, and so write an image of it. The steps have far fewer
// checkpoints, so those images are computed.
func (a *ager) probeIndexes(ctx context.Context) error {
	var before, after map[string][]byte
	hourly := max(1, a.perDay/24)
	err := errors.Join(
		a.exec(ctx, `CHECKPOINT`), a.Pool.QueryRow(ctx, indexesSQL).Scan(&before),
		a.clock.Jump(a.clock.Now().Add(time.Hour)), a.exec(ctx, eventsSQL, hourly),
		a.exec(ctx, `CHECKPOINT`), a.Pool.QueryRow(ctx, indexesSQL).Scan(&after))
	if err != nil {
		return err
	}
	for index, file := range before {
		pages := len(file) / pageBytes
		changed := 0
		for at := 0; at < len(file); at += pageBytes {
			if string(file[at:at+pageBytes]) != string(after[index][at:at+pageBytes]) {
				changed++
			}
		}
		if changed <= 3 || 2*changed <= min(pages, hourly) {
			continue
		}
		a.size.RandomIndexes = append(a.size.RandomIndexes, index)
		inserts := float64(a.perDay) / checkpointsADay
		images := float64(pages) * (1 - math.Exp(-inserts/float64(pages)))
		a.size.WAL.Images += images / inserts * imageBytes(file) * float64(a.size.Items)
	}
	return nil
}

// imageBytes returns the size of an average page's image in the WAL, which leaves out the gap from pd_lower to pd_upper.
// See https://www.postgresql.org/docs/current/storage-page-layout.html.
func imageBytes(file []byte) float64 {
	used := 0
	for at := 0; at < len(file); at += pageBytes {
		lower := binary.NativeEndian.Uint16(file[at+12:])
		upper := binary.NativeEndian.Uint16(file[at+14:])
		used += pageBytes - int(upper-lower)
	}
	return float64(used) / float64(len(file)/pageBytes)
}

// compactSQL frees the space that later items would reuse. The table of identities keeps its gaps.
const compactSQL = `
SELECT 'VACUUM FULL ' || string_agg(oid::regclass::text, ', ')
  FROM pg_class
 WHERE relnamespace = 'weir'::regnamespace AND relkind = 'r' AND relname <> 'packed_identities'
   AND pg_total_relation_size(oid) > 32 * 1024`

// outliveKeep has the last items packed and invoiced, and all removed.
func (a *ager) outliveKeep(ctx context.Context) (err error) {
	a.Step(fmt.Sprintf("%d customers: a year later", a.payers))
	now := a.clock.Now()
	for _, days := range []int{0, 4, 21, 22, 430, 432} {
		if err := errors.Join(a.exec(ctx, measure.DailyDue), a.runAt(ctx, now.AddDate(0, 0, days))); err != nil {
			return err
		}
	}
	var compact string
	err = errors.Join(a.Pool.QueryRow(ctx, compactSQL).Scan(&compact),
		a.Pool.QueryRow(ctx, `SELECT count(*) FROM weir.items`).Scan(&a.size.Unremoved))
	if err != nil {
		return err
	}
	if err := a.exec(ctx, compact); err != nil {
		return err
	}
	a.size.Removed, err = a.tableBytes(ctx)
	return err
}
