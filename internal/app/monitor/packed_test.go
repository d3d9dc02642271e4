package monitor

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/bulk/imported"
	"github.com/weir-relay/weir/internal/billing/count/balance"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/failover"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/retention"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/outbox"
)

// randomHistorySQL makes six days of items for unequal customers in two lanes, with gaps in their ids. A fifth are those
// of windows. It takes a seed from 0 to 1.
const randomHistorySQL = `
SET LOCAL session_replication_role = replica;
SELECT setseed(%f);
CREATE TABLE drawn AS
SELECT n + n / 400 * 3000000 AS id, floor(power(9, random())) AS c, random() < 0.2 AS of_window, random() AS dice,
       date_trunc('hour', now() - interval '6 days') + (n + random() * 20) * interval '7 minutes' AS at,
       CASE WHEN random() < 0.1 THEN 'other' ELSE 'stripe' END AS lane,
       ('{confirmed,confirmed,confirmed,confirmed,accepted,accepted,accepted,rejected}'::text[])[1 + floor(random() * 8)] AS state
  FROM generate_series(1, 1200) n;
INSERT INTO weir.outbox (id, tenant_key, subject_kind, subject_ref, exporter, mode, inserted_at, order_key, source, payload)
OVERRIDING SYSTEM VALUE
SELECT id, 't' || c, CASE WHEN of_window THEN 'window' ELSE 'usage' END,
       CASE WHEN of_window
            THEN concat_ws('/', 'usage/tokens', to_char(hour AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
                           to_char(hour AT TIME ZONE 'UTC' + '1 day', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
                           row_number() OVER (PARTITION BY of_window, c, hour ORDER BY id))
            WHEN dice < 0.5 THEN 'request:' || id
            ELSE 'call:' || md5(id::text)::uuid END,
       lane, 'test', at, CASE WHEN dice < 0.05 THEN 'key' END, CASE WHEN dice > 0.95 THEN 'job' END,
       jsonb_build_object('customer', 'cus_' || c, 'value', (id %% 7) || '.5',
                          'timestamp', to_char(at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:00:00"Z"'),
                          CASE WHEN of_window OR dice < 0.8 THEN 'meter' ELSE 'feature' END,
                          CASE WHEN of_window OR id %% 3 > 0 THEN 'tokens' ELSE 'calls' END)
       || CASE WHEN id %% 5 = 0 THEN jsonb_build_object('dimensions', jsonb_build_object('model', id %% 3)) ELSE '{}' END
  FROM drawn, date_trunc('day', at, 'UTC') hour;
INSERT INTO weir.deliveries (id, identity_hash, exporter, state, from_state, lease_token, attempts, next_attempt_at,
                             first_attempt_at, accepted_at, confirmed_at, last_error, order_key, source)
SELECT id, hashtextextended(encode(identity, 'hex'), 0), lane, state, CASE state WHEN 'confirmed' THEN 'accepted' ELSE 'leased' END,
       1, 1, at, at, CASE WHEN state <> 'rejected' THEN at + interval '1 s' END,
       CASE state WHEN 'confirmed' THEN at + interval '1 hour' END,
       CASE WHEN state = 'rejected' THEN 'no_meter: no' WHEN id %% 30 = 0 THEN 'timeout: once' END, order_key, source
  FROM drawn JOIN weir.outbox USING (id);
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason, act_id, past_horizon)
SELECT 'ann', 'recover', id, 'uncertain', 'pending', 'why', 1, true FROM drawn WHERE random() < 0.03;
INSERT INTO weir.meters (meter, valid_from, aggregate, exporter, account, mode, mapping_version, payload)
VALUES ('tokens', '-infinity', 'sum', 'stripe', '', 'test', '1', '{"meter": "tokens"}');
INSERT INTO weir.windows (source, tenant_key, meter, from_at, to_at, dimensions, aggregate, rows, value, total, last_at, emitted, revision)
SELECT 'usage', 't' || c, 'tokens', hour, hour + interval '24 hours', '{}', 'sum', 1, 9, 9, hour, 9, count(*)
  FROM drawn, date_trunc('day', at, 'UTC') hour
 WHERE of_window AND c < 6
 GROUP BY c, hour;
INSERT INTO weir.drifts (exporter, mode, meter, customer, hour, formula, expected, found, side, why, next_check_at, candidates)
SELECT 'stripe', 'test', 'tokens', 'cus_' || c, date_trunc('hour', min(at)), 'sum', 2, 1, 'weir', '', now(),
       jsonb_agg(jsonb_build_object('id', id, 'state', 'accepted', 'value', 1))
  FROM drawn
 WHERE random() < 0.02
 GROUP BY c;
INSERT INTO weir.acknowledgements (actor, reason, exporter, mode, meter, customer, hour, expected, found, events, value, item_id)
SELECT 'weir', 'why', lane, 'test', 'tokens', 'cus_' || c, date_trunc('day', at, 'UTC'), 0, id, 0, 1, id
  FROM drawn
 WHERE of_window AND random() < 0.15`

// randomFilter returns a filter with a few conditions, in either order, and perhaps for a later page.
func randomFilter(r *rand.Rand, items []*machine.Record) inspect.Filter {
	some := func() *machine.Record { return items[r.IntN(len(items))] }
	customer := func() string { return fmt.Sprint(1 + r.IntN(9)) }
	f := inspect.Filter{OldestFirst: r.IntN(2) == 0, Limit: 1 + r.IntN(1<<r.IntN(11)), Brief: r.IntN(4) == 0}
	conditions := []func(){
		func() { f.IDs = []int64{some().ID, some().ID, some().ID + 1} },
		func() { f.States = []machine.State{machine.Accepted} },
		func() { f.States = []machine.State{machine.Confirmed} },
		func() { f.States = []machine.State{some().State, some().State} },
		func() { f.Lanes = []string{some().Exporter} },
		func() { f.Tenants = []string{"t" + customer()} },
		func() { f.Customers = []string{"cus_" + customer(), "cus_" + customer()} },
		func() { f.Kinds = []string{some().SubjectKind} },
		func() { f.Subjects = []string{some().SubjectRef} },
		func() { f.SubjectParts = []string{some().SubjectRef[3:7]} },
		func() { f.Sources = []string{"job"} },
		func() { f.OrderKeys = []string{"key"} },
		func() { f.Mappings = []string{"1"} },
		func() { f.Meters = []string{"calls"} },
		func() { f.Reasons = []string{"timeout"} },
		func() { f.Errors = []string{"time"} },
		func() { f.Payload = []string{"dimensions.model=1"} },
		func() { f.Contains = `{"value": "3.5"}` },
		func() { f.Age = []time.Duration{time.Second, 200 * time.Hour}[r.IntN(2)] },
		func() { f.Since = some().InsertedAt },
		func() { f.Until = some().InsertedAt },
		func() { f.Act = 1 },
		func() { f.After = some().ID },
		func() { f.Before = some().ID },
	}
	for range r.IntN(4) {
		conditions[r.IntN(len(conditions))]()
	}
	return f
}

// peoplesAnswers asks the readers of items the questions of a seed, and returns a line for each.
func peoplesAnswers(t *testing.T, db *pgtest.DB, seed uint64) (answers []string) {
	ctx, pool, r := t.Context(), db.Pool(), rand.New(rand.NewPCG(seed, 0))
	note := func(question string) func(any, error) {
		return func(answer any, err error) {
			text, unwritten := json.Marshal(answer)
			if err := errors.Join(err, unwritten); err != nil {
				t.Fatalf("%s: %v", question, err)
			}
			answers = append(answers, question+": "+string(text))
		}
	}
	items, err := inspect.Records(ctx, pool, inspect.Filter{Limit: 10_000})
	note("all items")(items, err)
	for range 100 {
		f := randomFilter(r, items)
		note(fmt.Sprintf("list %+v", f))(inspect.Records(ctx, pool, f))
		note(fmt.Sprintf("count %+v", f))(inspect.CountItems(ctx, pool, f))
		note(fmt.Sprintf("beyond %+v", f))(inspect.Beyond(ctx, pool, f))
		note(fmt.Sprintf("bound %+v", f))(BoundByTime(ctx, pool, f))
	}

	store := machine.NewStore(relaytest.Pool(t, db), machine.DefaultPolicy())
	for range 40 {
		it := items[r.IntN(len(items))]
		note("find " + it.Identifier)(inspect.FindID(ctx, pool, it.Identifier))
		note("hour of " + it.Identifier)(report.ReadHour(ctx, pool, it.TenantKey, "tokens", it.InsertedAt.Truncate(24*time.Hour)))
		again := outbox.Item{Payload: json.RawMessage(strings.Replace(string(it.Payload), `.5"`, `.50"`, 1))}
		note("enqueue "+it.Identifier)(nil, pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			note("same amount")(imported.SameAmounts(ctx, tx, []outbox.Item{again}, []outbox.Mismatch{{ID: it.ID}}))
			return nil
		}))
		if it.State != machine.Rejected {
			err := store.Abandon(ctx, it.ID, machine.Rejected, machine.Operator{Actor: "ann", Reason: "why"})
			note("abandon "+it.Identifier)(fmt.Sprint(err), nil)
			continue
		}
		found := map[int64]bool{}
		later := inspect.Filter{Tenants: []string{it.TenantKey}, After: it.ID, Abandoned: true, Limit: math.MaxInt32}
		err := inspect.EachRecord(ctx, pool, later, func(r *machine.Record) error {
			found[r.ID] = true
			return nil
		})
		note("corrections of "+it.Identifier)(found, err)
	}

	note("drifts")(ReadDrifts(ctx, pool, HourFilter{}, 100))
	tenants, err := payers.ReadTenants(ctx, pool, "", 100)
	note("tenants")(tenants, err)
	safety, err := ReadSafety(ctx, pool, provider.Stripe)
	note("safety")(nil, err)
	note("unconfirmed")([]any{safety.Accepted, safety.Twice}, nil)
	refunds, err := failover.ReadRefunds(ctx, pool)
	for i := range refunds {
		refunds[i].Now = time.Time{}
	}
	note("refunds")(refunds, err)

	day := items[len(items)-1].InsertedAt.Truncate(24 * time.Hour).Add(24 * time.Hour)
	for _, hours := range [][]time.Time{{day}, nil} {
		db.Exec(t, `DELETE FROM weir.ledger`)
		note("audit")(nil, pgx.BeginFunc(ctx, relaytest.Pool(t, db), func(tx pgx.Tx) error {
			_, err := balance.AuditHours(ctx, tx, nil, &balance.Progress{}, hours)
			return err
		}))
		note(fmt.Sprint("ledger of ", hours))(balance.Read(ctx, pool, time.Time{}, day.AddDate(1, 0, 0)))
	}
	return answers
}

// What people see of items is the same before and after those are packed.
func TestPackingChangesNoAnswer(t *testing.T) {
	pgtest.Long(t)
	for range effort.Pick(1, 20) {
		seed := rand.Uint64N(1_000_000)
		db := pgtest.Migrated(t)
		db.Exec(t, fmt.Sprintf(randomHistorySQL, float64(seed)/1_000_000))
		db.Exec(t, `ANALYZE weir.outbox, weir.deliveries`)
		before := peoplesAnswers(t, db, seed)
		for _, part := range []string{`"Items":[{`, `"Traceable":true`, `"Uncompared":"`, `"states":{"`, "same amount: [0]"} {
			if !strings.Contains(strings.Join(before, " "), part) {
				t.Errorf("seed %d: no answer has %s", seed, part)
			}
		}
		for _, lane := range []string{"stripe", "other"} {
			if n, err := retention.Pack(t.Context(), relaytest.Pool(t, db), lane); n < 20 || err != nil {
				t.Fatalf("seed %d: packed %d items of lane %s: %v", seed, n, lane, err)
			}
		}
		for i, after := range peoplesAnswers(t, db, seed) {
			if after != before[i] {
				t.Fatalf("seed %d:\nbefore: %.3000s\nafter:  %.3000s", seed, before[i], after)
			}
		}
	}
}
