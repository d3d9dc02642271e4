package invoice_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/internal/billing/fromstripe/reports"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
	"github.com/weir-relay/weir/internal/lab/aged"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// These tests play each story twice: with items that are packed after two days, and without packing.

// packStory begins with a subscription of three days ago, in which each unit costs a cent.
type packStory struct {
	aggregate string
	interval  string // of the price
	form      string // of the subscription
	play      func(*packRun)
	cents     int64
	merged    bool // release 0.12.0 has merged the items before they are packed
}

// packRun is one of a story's two runs.
type packRun struct {
	*rig
	packStory
	packs bool
	sub   object
	all   []*rig // the databases, in the order of their list
}

func (s packStory) run(t *testing.T) {
	t.Parallel()
	zero := time.Now().Add(-present).Truncate(hour).Add(20 * time.Second)
	var ends [2]string
	for i, name := range []string{"whole", "packed"} {
		t.Run(name, func(t *testing.T) {
			r := &packRun{rig: newRigAt(t, sandbox.Readings{}, present+day), packStory: s, packs: name == "packed"}
			r.zero = zero
			r.rig.interval = s.interval
			meter := "tokens"
			if s.aggregate == "last" {
				meter = "seats"
			}
			r.sub = r.subscribe(meter, oneCent, s.form)
			r.enlist(r.rig)
			s.play(r)
			r.catchUp()
			ends[i] = r.end()
			r.pays(s.cents)
		})
	}
	t.Cleanup(func() {
		if ends[0] != ends[1] {
			t.Errorf("without packing:\n%s\nwith packing:\n%s", ends[0], ends[1])
		}
	})
}

// enlist gives a database the meter, the tenant and its periods, and makes it the first of the list.
func (r *packRun) enlist(d *rig) {
	d.db.Exec(r, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ($1, $2, 'test', '0')`, r.meter, r.aggregate)
	d.db.Exec(r, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', $1)`, r.customer)
	d.db.Exec(r, `
		INSERT INTO weir.edges (tenant_key, at, added_at)
		SELECT 't', ($1::timestamptz AT TIME ZONE 'UTC' + (n || ' ' || $2)::interval) AT TIME ZONE 'UTC', $1
		  FROM generate_series(0, 5) n`, r.zero, r.rig.interval)
	r.all = append([]*rig{d}, r.all...)
}

// minute returns a time in the busy hour.
func minute(n int) time.Duration { return hour + time.Duration(n)*time.Minute }

func (r *packRun) record(value int, at time.Duration) {
	r.db.Exec(r, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('t', $1, $2, $3)`, r.meter, value, r.zero.Add(at))
}

// busy uses n units in each minute n, and sends them a second later.
func (r *packRun) busy(minutes ...int) {
	for _, n := range minutes {
		r.record(n, minute(n))
		r.sendCounted(minute(n) + time.Second)
	}
}

// pack confirms what is accepted. Only one of the runs packs it.
func (r *packRun) pack() {
	r.Helper()
	r.db.Exec(r, `UPDATE weir.deliveries SET state = 'confirmed', confirmed_at = accepted_at WHERE state = 'accepted'`)
	aged.Backdate(r, r.db.Pool(), "d.first_attempt_at")
	if !r.packs {
		return
	}
	if r.merged && aged.Merge(r, r.relay, 2*day) == 0 {
		r.Fatal("nothing was merged")
	}
	if aged.Pack(r, r.relay) == 0 && !r.merged {
		r.Fatal("nothing was packed")
	}
}

func (r *packRun) learnEdge(kind string, at time.Duration) {
	r.db.Exec(r, `INSERT INTO weir.edges VALUES ('t', $1, $2, ARRAY[$3], jsonb_build_object($3::text, $4::text))`,
		r.zero.Add(at), kind, r.meter, r.customer)
}

// catchUp does all that is due in the present.
func (r *packRun) catchUp() {
	var listed []scope.Database
	for i, d := range r.all {
		d.sendCounted(time.Since(r.zero))
		if len(r.all) > 1 {
			listed = append(listed, scope.Database{Label: fmt.Sprint(i), DB: d.relay})
		}
	}
	r.all[0].settle(fullKey, listed...)
}

// end describes the windows, the invoice lines, and the items that wait for a person.
func (r *packRun) end() string {
	var lines []string
	for _, d := range r.all {
		lines = append(lines, ok(fetch.Values[string](r.Context(), d.db.Pool(), "read", `
			SELECT 'window ' || (from_at, total, emitted, revision, held, undivided,
			       (SELECT sum((v #>> '{}')::numeric) FROM jsonb_path_query(brought, '$.*.items[*].value') v))::text
			  FROM weir.windows
			 UNION ALL
			SELECT 'line ' || (period_start, status, lacks, carried, written_off, unsettled,
			                   jsonb_path_query_array(result, '$.causes[*].code'))::text
			  FROM weir.invoice_lines
			 UNION ALL
			SELECT 'item ' || state FROM weir.deliveries WHERE attention
			 ORDER BY 1`))...)
	}
	return strings.Join(lines, "\n")
}

// backUp returns a function that gives some tables the rows that they have now.
func (r *packRun) backUp(tables ...string) (restore func()) {
	sql := `SET LOCAL session_replication_role = replica;`
	for _, table := range tables {
		columns := r.text(`SELECT string_agg(quote_ident(attname), ', ') FROM pg_attribute
			WHERE attrelid = 'weir.` + table + `'::regclass AND attnum > 0 AND NOT attisdropped AND attgenerated = ''`)
		r.db.Exec(r, fmt.Sprintf(`CREATE TABLE %s AS SELECT %s FROM weir.%[1]s`, table, columns))
		sql += fmt.Sprintf(`DELETE FROM weir.%s; INSERT INTO weir.%[1]s (%s) OVERRIDING SYSTEM VALUE TABLE %[1]s;`, table, columns)
	}
	return func() { r.db.Exec(r, sql) }
}

// repriceUnseen changes the price in the busy hour, which weir learns only after packing. The usage of minute 20
// misses the old price's line, and one item has usage from both sides.
func repriceUnseen(r *packRun) {
	r.busy(5, 10)
	r.reprice(r.sub, minute(25), oneCent, "")
	r.record(20, minute(20))
	r.sendCounted(minute(27))
	r.record(22, minute(22))
	r.busy(30, 40)
	r.pack()
	r.learnEdge("price", minute(25))
}

// restoreWindows sets a window back to its first item, and has the usage of the second one counted again.
func restoreWindows(r *packRun) {
	r.busy(5)
	restore := r.backUp("windows")
	r.busy(10, 20, 30)
	r.pack()
	restore()
	r.record(10, minute(10))
}

func TestEdgeIsLearntAfterPacking(t *testing.T) {
	packStory{aggregate: "sum", interval: "day", play: repriceUnseen, cents: 127}.run(t)
}

func TestLevelIsRepricedAfterPacking(t *testing.T) {
	packStory{aggregate: "last", interval: "month", play: repriceUnseen, cents: 40}.run(t)
}

func TestPackedItemIsNotMadeAgain(t *testing.T) {
	packStory{aggregate: "sum", interval: "month", play: restoreWindows, cents: 65}.run(t)
}

func TestMergedItemsStayReadable(t *testing.T) {
	pgtest.Long(t)
	t.Run("sum", packStory{merged: true, aggregate: "sum", interval: "day", play: repriceUnseen, cents: 127}.run)
	t.Run("level", packStory{merged: true, aggregate: "last", interval: "month", play: repriceUnseen, cents: 40}.run)
	t.Run("restore", packStory{merged: true, aggregate: "sum", interval: "month", play: restoreWindows, cents: 65}.run)
}

func TestPackingChangesNoStory(t *testing.T) {
	pgtest.Long(t)
	// after begins a story with a packed hour of 65 units.
	after := func(then func(*packRun)) func(*packRun) {
		return func(r *packRun) {
			r.busy(5, 10, 20, 30)
			r.pack()
			then(r)
		}
	}
	corrected := after(func(r *packRun) {
		r.record(700, minute(7))
		r.catchUp()
		r.record(-10, minute(10))
	})
	const threshold = "items[0][billing_thresholds][usage_gte]=60"
	crossing := func(r *packRun) {
		r.busy(10, 20, 30, 35)
		r.record(3, minute(36))
		r.sendCounted(minute(40))
		r.pack()
	}
	for name, story := range map[string]packStory{
		"late rows of an open period":  {aggregate: "sum", interval: "month", play: corrected, cents: 755},
		"late rows of a closed period": {aggregate: "sum", interval: "day", play: corrected, cents: 755},
		"late rows of a count":         {aggregate: "count", interval: "month", play: corrected, cents: 4},
		"late rows of a level":         {aggregate: "last", interval: "month", play: corrected, cents: 30},
		"a lowered peak": {aggregate: "max", interval: "month", cents: 12, play: after(func(r *packRun) {
			r.db.Exec(r, `SELECT weir.lower_maximum('t', $1, '{}', $2, 12, 0)`, r.meter, r.zero.Add(minute(30)))
		})},
		"a peak is repriced": {aggregate: "max", interval: "month", play: repriceUnseen, cents: 40},
		"a repeated level": {aggregate: "last", interval: "month", cents: 30, play: after(func(r *packRun) {
			r.record(30, 5*hour)
		})},
		"a count is repriced":       {aggregate: "count", interval: "day", play: repriceUnseen, cents: 6},
		"a classic change of price": {aggregate: "sum", interval: "month", form: classicMode, play: repriceUnseen, cents: 127},
		"a threshold":               {aggregate: "sum", interval: "day", form: threshold, play: crossing, cents: 98},
		"a threshold ends the period": {
			aggregate: "sum", interval: "month", play: crossing, cents: 98,
			form: threshold + "&billing_thresholds[reset_billing_cycle_anchor]=true",
		},
		"an inserted edge": {aggregate: "sum", interval: "month", cents: 65, play: after(func(r *packRun) {
			r.db.Exec(r, `INSERT INTO weir.edges (tenant_key, at) VALUES ('t', $1)`, r.zero.Add(minute(15)))
		})},
		"an item misses a cancellation": {aggregate: "sum", interval: "month", cents: 15, play: func(r *packRun) {
			r.busy(5, 10)
			r.cancelNow(r.sub, minute(25), "invoice_now=true&prorate=true")
			r.record(20, minute(20))
			r.sendCounted(minute(200))
			r.pack()
		}},
		// The second database doesn't know which of its items the first one's line has chosen.
		"the item that a carry copies": {aggregate: "sum", interval: "day", cents: 155, play: func(r *packRun) {
			r.enlist(r.beside())
			r.busy(5, 10, 20, 30)
			r.record(100, 5*hour)
			r.sendCounted(day + 3*hour)
			r.catchUp()
			r.pack()
			r.record(-10, minute(10))
		}},
		"a new customer": {aggregate: "sum", interval: "month", cents: 772, play: after(func(r *packRun) {
			r.post(3*hour, "/v1/subscriptions", "customer=cus_new&items[0][price]="+r.price(r.meter, oneCent))
			r.db.Exec(r, `UPDATE weir.customers SET customer = 'cus_new'`)
			r.record(7, minute(7))
			r.record(700, 5*hour)
		})},
		"a deleted customer": {aggregate: "sum", interval: "day", cents: 65, play: after(func(r *packRun) {
			r.request("DELETE", day+3*hour, "/v1/customers/"+r.customer, "")
		})},
		"a move": {aggregate: "time_weighted", interval: "month", cents: 30, play: func(r *packRun) {
			for _, n := range []int{5, 20, 35} {
				r.record(60, minute(n))
				r.record(0, minute(n+10))
				r.sendCounted(2 * hour)
			}
			r.pack()
			r.enlist(r.beside())
			r.all[0].sendCounted(3 * hour)
			both := []databases.Listed{{Label: "0", DB: r.all[0].relay}, {Label: "1", DB: r.relay}}
			move := ok(databases.Move{Tenant: "t", From: both[1], To: both[0], All: both}.Plan(r.Context()))
			ok(0, pgx.BeginFunc(r.Context(), r.relay, func(tx pgx.Tx) error { return move.Leave(r.Context(), tx) }))
			ok(0, move.Carry(r.Context()))
		}},
		"a late error report": {aggregate: "sum", interval: "day", cents: 65, play: func(r *packRun) {
			r.busy(5, 10, 20, 30)
			first := ok(fetch.Value[[]byte](r.Context(), r.relay, "read", `SELECT identity FROM weir.outbox ORDER BY id LIMIT 1`))
			r.pack()
			failure := evidence.FailureGroup{Code: "meter_event_invalid_value", Count: 1, Identities: [][32]byte{[32]byte(first)}}
			report := &evidence.ErrorReport{ID: "evt_1", Errors: []evidence.FailureGroup{failure}}
			lane := machine.Destination{Exporter: "stripe", Mode: "test"}
			ok(reports.Apply(r.Context(), r.relay, lane, report, slog.New(slog.DiscardHandler)))
		}},
		"a failover loses the packing and a late item": {aggregate: "sum", interval: "month", cents: 72, play: func(r *packRun) {
			r.busy(5, 10, 20, 30)
			restore := r.backUp("usage", "windows", "packs", "packed_ids", "packed_identities", "outbox", "deliveries")
			r.pack()
			r.record(7, minute(7))
			r.catchUp()
			restore()
			r.pack()
			r.record(7, minute(7))
		}},
		"a restore lacks the window": {aggregate: "sum", interval: "month", cents: 65, play: after(func(r *packRun) {
			r.db.Exec(r, `DELETE FROM weir.windows`)
			r.record(5, minute(5))
		})},
	} {
		t.Run(name, story.run)
	}
}
