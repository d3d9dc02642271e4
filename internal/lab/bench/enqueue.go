package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/outbox"
)

// EnqueueOptions set what an enqueue is measured with.
type EnqueueOptions struct {
	measure.Options
	Items  int // transactions in a turn
	Bulk   int // rows of the one statement in a bulk's turn
	Rounds int
}

// Enqueue is the CPU time that a producer's backend spends on an item, including the commit.
type Enqueue struct {
	Items  int          `json:"items"`
	Bulk   int          `json:"bulk"`
	Rounds int          `json:"rounds"`
	Ways   []EnqueueWay `json:"ways"`
}

// EnqueueWay is one way to enqueue, beside the same work on a plain outbox table. All figures are medians of the rounds.
type EnqueueWay struct {
	Name  string  `json:"name"`
	Plain float64 `json:"plain_us"`
	Weir  float64 `json:"weir_us"`
	Ratio float64 `json:"ratio"`
}

// plainOutbox is the table that descriptions of the outbox pattern suggest.
const plainOutbox = `
CREATE TABLE weir.bench_outbox (
    outbox_id    uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    event_id     uuid NOT NULL UNIQUE,
    aggregate_id uuid NOT NULL,
    event_type   text NOT NULL,
    payload      jsonb NOT NULL,
    status       text NOT NULL DEFAULT 'pending',
    attempts     int NOT NULL DEFAULT 0,
    created_at   timestamptz NOT NULL DEFAULT now(),
    sent_at      timestamptz
);
CREATE INDEX ON weir.bench_outbox (created_at) WHERE status = 'pending'`

// bareOutbox is a bound for an enqueue: it has the columns and indexes of weir.outbox and weir.deliveries, checks nothing,
// and only copies each row into the second table.
const bareOutbox = `
CREATE TABLE weir.bench_items (LIKE weir.outbox INCLUDING ALL);
ALTER TABLE weir.bench_items ALTER identity SET DEFAULT sha256(uuid_send(gen_random_uuid()));
CREATE TABLE weir.bench_deliveries (LIKE weir.deliveries INCLUDING ALL) WITH (fillfactor = 40);
CREATE FUNCTION weir.bench_stage() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO weir.bench_deliveries (id, identity_hash, exporter, state, open, attention)
    SELECT id, hashtextextended(encode(identity, 'hex'), 0), exporter, 'pending', true, false FROM inserted;
    RETURN NULL;
END
$$;
CREATE TRIGGER stage AFTER INSERT ON weir.bench_items REFERENCING NEW TABLE AS inserted EXECUTE FUNCTION weir.bench_stage()`

const dropOutboxes = `
DO $$
BEGIN
    DROP TABLE IF EXISTS weir.bench_outbox, weir.bench_events, weir.bench_items, weir.bench_deliveries;
    DROP FUNCTION IF EXISTS weir.bench_stage;
END
$$`

// Each statement takes a unique name and a payload. A bulk also takes its number of rows.
const (
	plainOne = `
INSERT INTO weir.bench_outbox (event_id, aggregate_id, event_type, payload)
VALUES (md5($1)::uuid, '00000000-0000-0000-0000-000000000001', 'usage', $2)`
	plainBulk = `
INSERT INTO weir.bench_outbox (event_id, aggregate_id, event_type, payload)
SELECT md5($1 || ':' || g)::uuid, '00000000-0000-0000-0000-000000000001', 'usage', $2
  FROM generate_series(1, $3::int) g`
	weirBulk = `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 'bench', $1 || ':' || g, '` + measure.WeirLane + `', 'test', '1', $2
  FROM generate_series(1, $3::int) g
    ON CONFLICT DO NOTHING`
	weirFunction = `SELECT weir.enqueue('bench', $1, 'test', '1', $2, exporter => '` + measure.WeirLane + `')`
)

// These are the other ways in. They take the same arguments.
const (
	ownTableOne = `INSERT INTO weir.bench_events (tenant, kind, payload) VALUES ('bench', $1, $2)`
	usageOne    = `INSERT INTO weir.usage (tenant_key, meter, key) VALUES ($2::jsonb ->> 'customer', 'requests', $1)`
	usageWithID = `SELECT weir.record_usage($2::jsonb ->> 'customer', 'requests', event_id => $1)`
	usageBulk   = `
INSERT INTO weir.usage (tenant_key, meter, key)
SELECT $2::jsonb ->> 'customer', 'requests', $1 FROM generate_series(1, $3::int)`
)

// insertOne inserts an item into weir.outbox or a table like it.
func insertOne(table string) string {
	return `
INSERT INTO ` + table + ` (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
VALUES ('bench', $1, '` + measure.WeirLane + `', 'test', '1', $2)
    ON CONFLICT DO NOTHING`
}

// MeasureEnqueue enqueues in each way on one connection, in turns with the plain table. No relay runs.
func MeasureEnqueue(ctx context.Context, o EnqueueOptions) (_ *Enqueue, err error) {
	r, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if r.Backend == 0 {
		return nil, errRemoteServer
	}
	conn, err := r.Connect(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	statements := []string{dropOutboxes, plainOutbox, measure.HighVolumeTableSQL("weir.bench_events"), bareOutbox}
	if _, err := conn.Exec(ctx, strings.Join(statements, ";")); err != nil {
		return nil, fmt.Errorf("create the tables to compare with: %w", err)
	}
	defer r.drop(ctx, dropOutboxes, &err)

	e := &Enqueue{Items: o.Items, Bulk: o.Bulk, Rounds: o.Rounds}
	for _, group := range enqueuers(ctx, conn, o) {
		r.Step(fmt.Sprintf("items in a transaction: %d", group[0].rows))
		ways, err := inTurns(conn, group, o.Rounds, fmt.Sprint(r.Prefix, len(e.Ways), "/"))
		if err != nil {
			return nil, err
		}
		e.Ways = append(e.Ways, ways...)
	}
	return e, nil
}

// inTurns gives every way a turn in each round, so that a change in the machine's speed meets all of them.
func inTurns(conn *pgx.Conn, ways []enqueuer, rounds int, run string) ([]EnqueueWay, error) {
	figures := make([]struct{ plain, weir []float64 }, len(ways))
	for round := range 1 + rounds {
		for n, w := range ways {
			var took [2]float64
			for turn := range 2 {
				var err error
				side := (round + turn) % 2
				if took[side], err = w.turn(conn, side, fmt.Sprint(run, n, "/", round)); err != nil {
					return nil, fmt.Errorf("%s: %w", w.name, err)
				}
			}
			if f := &figures[n]; round > 0 { // the first one only fills caches and prepares statements
				f.plain, f.weir = append(f.plain, took[0]), append(f.weir, took[1])
			}
		}
	}
	medians := make([]EnqueueWay, len(ways))
	for n, f := range figures {
		medians[n] = EnqueueWay{ways[n].name, median(f.plain), median(f.weir), median(ratios(f.weir, f.plain))}
	}
	return medians, nil
}

// commit commits one transaction.
type commit func(name string, payload json.RawMessage) error

// enqueuer is a turn of so many transactions with so many rows each.
type enqueuer struct {
	name               string
	transactions, rows int
	sides              [2]commit // the plain table, and weir or its bound
}

// enqueuers returns the ways in two groups. Bulks come last, since they would grow only some of the tables.
func enqueuers(ctx context.Context, conn *pgx.Conn, o EnqueueOptions) [][]enqueuer {
	statement := func(sql string, more ...any) commit {
		return func(name string, payload json.RawMessage) error {
			_, err := conn.Exec(ctx, sql, append([]any{name, payload}, more...)...)
			return err
		}
	}
	// outbox.Enqueue needs a transaction, so the plain table gets its BEGIN and COMMIT too.
	plainInTx := func(name string, payload json.RawMessage) error {
		return pgx.BeginFunc(ctx, conn, func(pgx.Tx) error { return statement(plainOne)(name, payload) })
	}
	enqueue := func(name string, payload json.RawMessage) error {
		return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			_, err := outbox.Enqueue(ctx, tx, outbox.Item{
				TenantKey: "bench", SubjectRef: name, Exporter: measure.WeirLane, Mode: "test", MappingVersion: "1", Payload: payload,
			})
			return err
		})
	}
	return [][]enqueuer{{
		{"INSERT", o.Items, 1, [2]commit{statement(plainOne), statement(insertOne("weir.outbox"))}},
		{"weir.enqueue()", o.Items, 1, [2]commit{statement(plainOne), statement(weirFunction)}},
		{"outbox.Enqueue", o.Items, 1, [2]commit{plainInTx, enqueue}},
		{"bound: INSERT, no checks", o.Items, 1, [2]commit{statement(plainOne), statement(insertOne("weir.bench_items"))}},
		{"INSERT, table for high volume", o.Items, 1, [2]commit{statement(plainOne), statement(ownTableOne)}},
		{"INSERT, raw usage", o.Items, 1, [2]commit{statement(plainOne), statement(usageOne)}},
		{"weir.record_usage() with an id", o.Items, 1, [2]commit{statement(plainOne), statement(usageWithID)}},
	}, {
		{"row of a bulk", 1, o.Bulk, [2]commit{statement(plainBulk, o.Bulk), statement(weirBulk, o.Bulk)}},
		{"row of a bulk, raw usage", 1, o.Bulk, [2]commit{statement(plainBulk, o.Bulk), statement(usageBulk, o.Bulk)}},
	}}
}

// turn returns the backend's CPU time for one row, in microseconds.
func (w enqueuer) turn(conn *pgx.Conn, side int, name string) (float64, error) {
	took, err := process.BackendCPU(conn, func() error {
		for i := range w.transactions {
			payload := fmt.Appendf(nil, `{"customer": "cus_%03d", "meter": "requests", "value": "1", "timestamp": %d}`, i%customers, time.Now().Unix())
			if err := w.sides[side](fmt.Sprint(name, "/", i), payload); err != nil {
				return err
			}
		}
		return nil
	})
	return measure.Ratio(float64(took.Microseconds()), float64(w.transactions*w.rows)), err
}

// Rows returns the report as a table.
func (e *Enqueue) Rows() [][]string {
	rows := [][]string{{"server CPU for one item", "plain table", "weir", "ratio"}}
	for _, w := range e.Ways {
		rows = append(rows, []string{w.Name, fmt.Sprintf("%.1f µs", w.Plain), fmt.Sprintf("%.1f µs", w.Weir), fmt.Sprintf("%.2f", w.Ratio)})
	}
	return rows
}
