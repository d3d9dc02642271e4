package bench

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/retention"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/localhttp"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/script"
)

// All customers subscribe on January 1, or on February 1 if the company is young.
// The history ends on the evening of February 27.
var (
	founded    = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	renewal    = founded.AddDate(0, 2, 0)
	historyEnd = renewal.Add(-30 * time.Hour)

	companyMeters = []string{"input_tokens", "output_tokens", "images"}
)

const (
	freePerPayer = 100
	// companyRole is that of weir's processes. It tells their statements from the bench's.
	companyRole = "company"
)

// business is an application with its Stripe account. Both have a clock that the bench sets.
type business struct {
	*rig
	payers int
	busy   int  // of them
	young  bool // see CompanyOptions
	clock  *stage.Clock
	stripe stage.Stripe
	api    *localhttp.Server
	listen string
	relay  *process.Relay

	cleanup script.Cleanup // of all that, and the rig
}

func openCompany(ctx context.Context, o measure.Options, payers int) (_ *business, err error) {
	c := &business{payers: payers}
	defer c.cleanup.CloseIfFailed(&err)
	if c.clock, o.Env, err = stage.NewClock(&c.cleanup, founded.Add(-time.Hour)); err != nil {
		return nil, err
	}
	o.Default(map[string]string{
		"fsync": "off", "full_page_writes": "off", "max_wal_size": "1GB", "timezone": "UTC",
		"shared_preload_libraries": "pg_stat_statements", "track_activity_query_size": "64kB",
	})
	if c.rig, err = setUp(ctx, o); err != nil {
		return nil, err
	}
	c.cleanup.Defer(c.rig.Close)

	c.stripe.Sandbox = sandbox.New(sandbox.Config{Clock: c.clock.Now})
	c.api = localhttp.Serve(c.clock.Dated(c.stripe.Handler()))
	c.cleanup.DeferFunc(c.api.Close)
	c.listen, err = process.FreeAddress()
	return c, err
}

// jump sets the time, and restarts the server with it.
func (c *business) jump(ctx context.Context, to time.Time) error {
	c.Pool.Close()
	if err := errors.Join(c.clock.Jump(to), c.Cluster.Restart(ctx)); err != nil {
		return err
	}
	pool, err := measure.Open(ctx, c.URL, measure.Producers+4)
	if err != nil {
		return err
	}
	c.Pool = pool
	c.cleanup.DeferFunc(pool.Close)
	return c.exec(ctx, `UPDATE weir.home SET seen_at = now()`) // or the skipped time would look like a restore
}

// sized puts the company's numbers into SQL.
func (c *business) sized(sql string) string {
	stamp := func(t time.Time) string { return t.Format("'2006-01-02 15:04Z'") + "::timestamptz" }
	accounts := c.payers * (1 + freePerPayer)
	firstItem := founded
	if c.young {
		accounts = c.payers + c.busy
		firstItem = historyEnd.AddDate(0, 0, -7)
	}
	return strings.NewReplacer(
		"{first item}", stamp(firstItem),
		"{payers}", fmt.Sprint(c.payers),
		"{busy}", fmt.Sprint(c.busy),
		"{accounts}", fmt.Sprint(accounts),
		"{meters}", "unnest('{"+strings.Join(companyMeters, ",")+"}'::text[])",
		"{founded}", stamp(founded),
		"{end}", stamp(historyEnd),
		"{renewal}", stamp(renewal),
	).Replace(sql)
}

func (c *business) exec(ctx context.Context, sql string, args ...any) error {
	_, err := c.Pool.Exec(ctx, c.sized(sql), args...)
	return err
}

const applicationSQL = `
CREATE EXTENSION pg_stat_statements SCHEMA public;
CREATE TABLE public.accounts (id bigint PRIMARY KEY, name text, stripe_customer_id text);
CREATE TABLE public.requests (
    id bigserial PRIMARY KEY, account_id bigint NOT NULL REFERENCES public.accounts,
    input_tokens integer NOT NULL, output_tokens integer NOT NULL, images integer NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now());
INSERT INTO public.accounts SELECT n, 'Account ' || n, 'cus_' || n FROM generate_series(1, {payers}) n`

// initialize creates the application, and has weir init write all settings but the addresses.
func (c *business) initialize(ctx context.Context) error {
	role := fmt.Sprintf("CREATE ROLE %s SUPERUSER LOGIN PASSWORD '%s'", companyRole, c.Cluster.Files().Password)
	stripe := fmt.Sprintf("key: %s, url: %q", stage.Key, c.api.URL)
	more := fmt.Sprintf("http: {listen: %q}\n", c.listen)
	if c.young { // no payments have earned it any requests yet
		more += fmt.Sprintf("reconcile: {read_allowance: %d}\n", 500*c.payers)
	}
	err := errors.Join(stage.Execute(ctx, c.URL, role, c.sized(applicationSQL)), c.writeGuideSettings(c.urlOf(companyRole, ""), stripe, more))
	if err != nil {
		return err
	}
	args := []string{"init", "--table", "requests", "--old-job", "no", "--apply"}
	for _, meter := range companyMeters {
		args = append(args, "--meter", meter)
	}
	_, err = c.Weir().Run(ctx, args...)
	return err
}

// subscribe gives each payer a monthly subscription for the meters that weir init has created.
func (c *business) subscribe() error {
	c.clock.Stop(founded)
	var meters struct{ Data []struct{ ID string } }
	if err := c.stripe.Call(http.MethodGet, "/v1/billing/meters", nil, &meters); err != nil {
		return err
	}
	form := url.Values{}
	if c.young {
		c.clock.Stop(renewal.AddDate(0, -1, 0))
		form.Set("billing_mode[type]", "flexible") // it begins without an invoice
	}
	for i, meter := range meters.Data {
		price, err := c.stripe.Seller().AddPrice("p", meter.ID, "month", 1)
		if err != nil {
			return err
		}
		form.Set(fmt.Sprintf("items[%d][price]", i), price)
	}
	for i := range c.payers {
		form.Set("customer", fmt.Sprint("cus_", i+1))
		if err := c.stripe.Call(http.MethodPost, "/v1/subscriptions", form, &struct{}{}); err != nil {
			return err
		}
	}
	return nil
}

// activeSQL has the payers n who have usage in the five minutes from at. A week has 2,016 of those.
const activeSQL = `
LATERAL (SELECT generate_series(1, {busy}) AS n
          UNION ALL
         SELECT generate_series({busy} + 1 + (date_part('epoch', at)::bigint / 300 * 107 % 2016)::int, {payers}, 2016)) active`

// pastSQL writes what relays would have left. January's invoices have confirmed its items, and February's wait for theirs.
const pastSQL = `
SET LOCAL work_mem = '128MB';
CREATE TEMPORARY VIEW past AS
SELECT row_number() OVER () AS id, t.*, n::text AS tenant, 'cus_' || n AS customer, meter, 20 + n % 97 AS value,
       CASE WHEN n <= {busy} THEN twelfth ELSE 1 END AS revision
  FROM (SELECT at, at + interval '2 minutes' AS used, at + interval '6 minutes' AS sent,
               date_trunc('hour', at) AS hour, date_part('minute', at)::int / 5 + 1 AS twelfth,
               to_char(at, '/YYYY-MM-DD"T"HH24:00:00"Z"') || to_char(at + interval '1 hour', '/YYYY-MM-DD"T"HH24:00:00"Z"/') AS ref,
               to_char(at + interval '2 minutes', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') AS stamp,
               CASE WHEN at < {founded} + interval '1 month' THEN {founded} + interval '1 month 2 hours' END AS confirmed
          FROM generate_series({first item}, {end} - interval '5 minutes', '5 minutes') at OFFSET 0) t,
       LATERAL (SELECT * FROM ` + activeSQL + `, {meters} meter ORDER BY n, meter) series;

INSERT INTO weir.outbox (id, tenant_key, subject_kind, subject_ref, mode, mapping_version, payload, inserted_at)
OVERRIDING SYSTEM VALUE
SELECT id, tenant, 'window', 'usage/' || meter || ref || revision, 'live', '1',
       jsonb_build_object('meter', meter, 'customer', customer, 'value', value::text, 'timestamp', stamp), sent
  FROM past;
SELECT setval('weir.outbox_id_seq', max(id)) FROM weir.outbox;

INSERT INTO weir.deliveries (id, identity_hash, exporter, state, from_state, lease_token, attempts,
                             next_attempt_at, first_attempt_at, accepted_at, confirmed_at)
SELECT id, (SELECT hashtextextended(encode(identity, 'hex'), 0) FROM weir.outbox o WHERE o.id = past.id),
       'stripe', CASE WHEN confirmed IS NULL THEN 'accepted' ELSE 'confirmed' END,
       CASE WHEN confirmed IS NULL THEN 'leased' ELSE 'accepted' END, 1, 1, sent, sent, sent, confirmed
  FROM past;

CREATE TEMPORARY TABLE hours AS
SELECT hour, tenant, customer, meter, count(*) AS events, sum(value) AS value, min(used) AS first_at, max(used) AS last_at,
       max(confirmed) AS confirmed
  FROM past
 GROUP BY 1, 2, 3, 4;

INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, emitted,
                          revision, first_at, last_at, billed_at, names, since, destination)
SELECT 'usage', tenant, meter, hour, '{}', hour + interval '1 hour', 'sum', events, value, value, value,
       events, first_at, last_at, last_at, '{}', date_trunc('month', hour),
       jsonb_build_object('lane', 'stripe', 'account', '', 'mode', 'live', 'customer', customer, 'meter', meter)
  FROM hours
 ORDER BY hour;

INSERT INTO weir.buckets (exporter, mode, meter, customer, hour, events, value, last_at, last_value, updated_at)
SELECT 'stripe', 'live', meter, customer, hour, events, value, last_at, value / events, confirmed
  FROM hours
 WHERE confirmed IS NOT NULL
 ORDER BY hour;

WITH kept AS (
    INSERT INTO weir.usage (tenant_key, meter, value, at)
    SELECT tenant, meter, value, used FROM past WHERE at >= {end} - interval '7 days'
 RETURNING value
)` + measure.KeptSQL + `;

INSERT INTO public.accounts SELECT n, 'Account ' || n FROM generate_series({payers} + 1, {accounts}) n;
TRUNCATE weir.customers, weir.payers;
INSERT INTO weir.customers (tenant_key, customer, tenant_name, mirrored)
SELECT id, stripe_customer_id, name, true FROM public.accounts;
INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer)
SELECT id, 'stripe', {founded}, '-infinity', true, stripe_customer_id FROM public.accounts;
UPDATE weir.home SET seen_at = now()`

const packedItemSQL = `
SELECT (pg_total_relation_size('weir.packs') + pg_total_relation_size('weir.packed_ids')
        + pg_total_relation_size('weir.packed_identities')) / sum(items)::float8
  FROM weir.packs`

// addPast fills the database, and tells Stripe the same usage in one event for each hour.
func (c *business) addPast(ctx context.Context, into *CompanySize) error {
	db, err := c.Connect(ctx, map[string]string{"statement_timeout": "0"})
	if err != nil {
		return err
	}
	defer db.Close(ctx)
	if err := measure.Fill(ctx, db, c.sized(pastSQL)); err != nil {
		return err
	}
	if err := db.QueryRow(ctx, `SELECT max(id) FROM weir.outbox`).Scan(&into.Items); err != nil {
		return err
	}
	if into.Bytes, err = measure.ReadBytes(ctx, db, into.Items); err != nil {
		return err
	}
	if _, err := audit.Items(ctx, db, 1000*time.Hour, false); err != nil {
		return err
	}
	c.Step("packing")
	if _, err := retention.Pack(ctx, c.Pool, "stripe"); err != nil {
		return err
	}
	if err := c.exec(ctx, `VACUUM (ANALYZE)`); err != nil {
		return err
	}
	if err := db.QueryRow(ctx, packedItemSQL).Scan(&into.PackedItem); err != nil {
		return err
	}
	c.Step("telling the sandbox")
	if err := c.subscribe(); err != nil {
		return err
	}
	var at time.Time
	var customer, meter, value string
	rows := fetch.Rows(ctx, db, "tell the sandbox", `SELECT last_at, customer, meter, value::text FROM hours ORDER BY 1`)
	return rows.Each([]any{&at, &customer, &meter, &value}, func() error {
		c.clock.Stop(at)
		event := url.Values{"event_name": {meter}, "payload[stripe_customer_id]": {customer}, "payload[value]": {value}}
		return c.stripe.Call(http.MethodPost, "/v1/billing/meter_events", event, &struct{}{})
	})
}

// yearSQL adds eleven copies of January's lines. They have no items, so they are older than what a sweep compares.
const yearSQL = `
WITH aged AS (
    UPDATE weir.reconcilers SET invoices_progress = invoices_progress || jsonb_build_object('from', {founded})
)
INSERT INTO weir.invoice_lines (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result,
                                facts, lacks, compared_at, prove_at)
SELECT exporter, mode, customer, invoice || n, part, meter, period_start - ago, period_end - ago, status, result || span,
       jsonb_set(facts, '{Line}', facts -> 'Line' || jsonb_build_object(
           'Invoice', invoice || n, 'Start', span -> 'start', 'InvoiceStart', span -> 'start', 'End', span -> 'end')),
       lacks, period_end - ago, NULL
  FROM generate_series(12, 2, -1) n, make_interval(months => n) ago,
       LATERAL (SELECT * FROM weir.invoice_lines WHERE n > 0 OFFSET 0) l,
       jsonb_build_object('start', period_start - ago, 'end', period_end - ago) span`

// requestsSQL is the application's requests from $1 up to $2. In an hour, as many free accounts make one as there are
// busy payers.
const requestsSQL = `
INSERT INTO public.requests (account_id, input_tokens, output_tokens, images, created_at)
SELECT n, 70, 30, 1, at + interval '2 minutes'
  FROM generate_series($1::timestamptz, $2::timestamptz - interval '5 minutes', '5 minutes') at, ` + activeSQL + `
 UNION ALL
SELECT {payers} + n, 70, 30, 1, $1 FROM generate_series(1, {busy}) n WHERE date_part('minute', $1) = 0`

// lateSQL gives one customer in forty usage that has missed February's invoice.
const lateSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT n, 'late', 'live', '1', jsonb_build_object(
       'customer', 'cus_' || n, 'meter', 'images', 'value', '5', 'timestamp', {renewal} - interval '30 minutes')
  FROM generate_series(40, {payers}, 40) n`
