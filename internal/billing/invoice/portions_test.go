package invoice_test

import (
	"context"
	"flag"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

var renewing = flag.Int("renewing", 300, "customers of TestRenewalHoldsAPortion")

// watchedDB calls a function before each statement outside a transaction. One that stores several lines counts
// once for each.
type watchedDB struct {
	scope.DB
	before func(sql string)
}

func (db watchedDB) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	db.before(sql)
	return db.DB.Exec(ctx, sql, args...)
}

func (db watchedDB) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	times := 1
	if storesLine(sql) {
		times = len(args[2].([]string))
	}
	for range times {
		db.before(sql)
	}
	return db.DB.Query(ctx, sql, args...)
}

func storesLine(sql string) bool { return strings.Contains(sql, "INSERT INTO weir.invoice_lines") }

// crowd subscribes customers, whose names sort after those of subscribe.
func (r *rig) crowd(customers int, meters ...string) {
	var items string
	for i, meter := range meters {
		items += fmt.Sprintf("&items[%d][price]=%s", i, r.price(meter, plain))
	}
	for i := range customers {
		r.post(0, "/v1/subscriptions", fmt.Sprintf("billing_mode[type]=flexible&customer=cus_x%05d%s", i, items))
	}
}

// Rounds that never get to their end still compare every line, find usage without a line, and carry what is late.
func TestInterruptedRoundsGoOn(t *testing.T) {
	pgtest.Long(t)
	const customers = 60
	for name, run := range map[string]func(*rig, *invoice.Keeper){
		"killed": func(r *rig, k *invoice.Keeper) {
			ctx, kill := context.WithCancel(r.Context())
			defer kill()
			stored := 0
			k.DB = watchedDB{DB: r.relay, before: func(sql string) {
				if storesLine(sql) {
					if stored++; stored > customers*2/3 {
						kill()
					}
				}
			}}
			if _, err := k.RunIfDue(ctx); err != nil && ctx.Err() == nil {
				r.Fatal(err)
			}
		},
		"out of time": func(r *rig, k *invoice.Keeper) {
			k.PauseAfter(time.Nanosecond)
			if out, _ := r.round(k); !out.Ran || out.Problem != "" {
				r.Fatalf("%+v", out)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, sandbox.Readings{}, day+6*hour)
			r.crowd(customers-2, "tokens")
			r.subscribe("tokens", plain, "")
			late := r.customer
			sub := r.subscribe("tokens", plain, "billing_mode[type]=classic")
			r.send("100", hour, hour)
			r.post(2*hour, "/v1/subscriptions/"+sub.ID,
				"items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+r.price("tokens", plain))
			r.customer = late
			r.send("7", hour, day+3*hour)
			r.sandbox.SetTime(time.Now())
			k := r.keeper("sk_test_weir", 0, "tokens")
			k.Interval = hour
			finish := func() store.Summary {
				for rounds := 1; rounds < 30; rounds++ {
					run(r, k)
					if s := ok(store.Summarize(t.Context(), r.relay))[0]; s.ComparedAt != nil {
						if rounds == 1 {
							t.Fatal("the round wasn't interrupted")
						}
						return s
					}
				}
				t.Fatal("no round has finished: ", r.text(`SELECT (invoices_progress - 'position')::text FROM weir.reconcilers`))
				return store.Summary{}
			}
			first := finish()
			if first.Equal != customers-1 || first.Settled != 1 || first.Problem != "" {
				t.Errorf("%+v", first)
			}
			r.carried("7")
			r.unsettled("100 no_line")
			if got := r.text(`SELECT (invoices_progress ? 'upgraded')::text FROM weir.reconcilers`); got != "false" {
				t.Error("a round was taken for that of an earlier release")
			}

			r.db.Exec(t, `
				UPDATE weir.invoice_lines SET status = 'not_compared', result = result || '{"why": "stale"}' WHERE status = 'equal';
				UPDATE weir.reconcilers
				   SET invoices_next_at = now(), invoices_at = NULL, invoices_progress = invoices_progress - 'swept_at'`)
			if swept := finish(); swept.Equal != first.Equal || swept.NotCompared != first.NotCompared {
				t.Errorf("after a sweep: %+v", swept)
			}
		})
	}
}

// countedRecords counts the items that are fetched.
type countedRecords struct {
	reconcile.Records
	fetched *atomic.Int64
}

func (r countedRecords) Usage(it *machine.Item) (ledger.Usage, bool) {
	r.fetched.Add(1)
	return r.Records.Usage(it)
}

// busySQL adds an accepted item of 2 for every five minutes from $2 up to $3.
const busySQL = `
WITH o AS (
    INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, inserted_at)
    SELECT 't', at::text, 'test', '1', jsonb_build_object('customer', $1::text, 'meter', 'tokens', 'value', '2', 'timestamp', at), at
      FROM generate_series($2::timestamptz, $3::timestamptz - interval '1 second', '5 minutes') at
 RETURNING id, inserted_at)
INSERT INTO weir.deliveries (id, exporter, state, first_attempt_at, accepted_at)
SELECT id, 'stripe', 'accepted', inserted_at, inserted_at FROM o`

// A day's rounds fetch few items, however many a customer has, also one with a debt.
func TestRoundsFetchWhatIsNew(t *testing.T) {
	pgtest.Long(t)
	const age, daily = 36 * day, 288
	r := newRigAt(t, sandbox.Readings{}, age)
	r.interval = "month"
	sub := r.subscribe("tokens", plain, "billing_mode[type]=classic")
	r.accept(r.claim(r.enqueue("100", hour), hour), hour) // the lane sends nothing so old
	r.post(2*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+r.price("tokens", plain))
	use := func(from, to time.Duration) {
		tx := ok(r.relay.Begin(t.Context()))
		ok(tx.Exec(t.Context(), `SET LOCAL session_replication_role = replica`))
		ok(tx.Exec(t.Context(), busySQL, r.customer, r.zero.Add(from), r.zero.Add(to)))
		ok(0, tx.Commit(t.Context()))
	}
	use(3*hour+2*time.Minute, age-day)
	billed := ok(fetch.Value[string](t.Context(), r.db.Pool(), "add up", `
		SELECT (2 * count(*))::text FROM weir.outbox
		 WHERE subject_ref ~ ':' AND inserted_at < ($1::timestamptz AT TIME ZONE 'UTC' + interval '1 month') AT TIME ZONE 'UTC'`, r.zero))
	r.post(3*hour, "/v1/billing/meter_events", "event_name=tokens&payload[value]="+billed+"&payload[stripe_customer_id]="+r.customer)

	var fetched atomic.Int64
	k := r.keeper("sk_test_weir", 0)
	k.Records = countedRecords{Records: k.Records, fetched: &fetched}
	k.Interval = hour
	r.round(k)
	r.unsettled("100 no_line")
	if s := ok(store.Summarize(t.Context(), r.relay))[0]; s.Equal != 1 {
		t.Fatalf("%+v", s)
	}
	first := fetched.Swap(0)
	r.db.Exec(t, `UPDATE weir.reconcilers SET invoices_progress = invoices_progress - 'swept_at'`)
	for at := age - day; at < age; at += hour {
		use(at, at+hour)
		r.due()
		r.round(k)
	}
	r.unsettled("100 no_line")
	t.Logf("the first round has fetched %d items, and a day's rounds %d, for %d new ones", first, fetched.Load(), daily)
	if first > daily || fetched.Load() > daily {
		t.Error("want at most a day's items: confirming fetches each once more")
	}
}

// The lines of a renewal aren't all in memory at once.
func TestRenewalHoldsAPortion(t *testing.T) {
	pgtest.Long(t)
	r := newRigAt(t, sandbox.Readings{}, day+6*hour)
	r.crowd(*renewing, "tokens", "calls", "seats")
	r.sandbox.SetTime(time.Now())
	k := r.keeper("sk_test_weir", 1_000_000)
	var stored, reads, most int
	var low, high uint64
	k.DB = watchedDB{DB: k.DB, before: func(sql string) {
		if !storesLine(sql) {
			return
		}
		if now := r.sandbox.Reads(); now != reads {
			reads = now
			stored = 0
		}
		stored++
		most = max(most, stored)
		if testing.Verbose() && stored%200 == 1 {
			high = max(high, liveHeap())
		}
	}}
	r.request("GET", day+6*hour, "/v1/subscriptions?limit=1", "")
	low = liveHeap()
	for r.round(k); r.text(`SELECT (invoices_at IS NULL AND invoices_problem IS NULL)::text FROM weir.reconcilers`) == "true"; {
		r.round(k)
	}
	t.Logf("the heap has grown by %d KiB", (max(high, low)-low)>>10)
	if s := ok(store.Summarize(t.Context(), r.relay))[0]; s.Equal != 3**renewing || most > 600 {
		t.Errorf("%d lines were stored without a request in between: %+v", most, s)
	}
}

func liveHeap() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// flood adds an accepted item of 0 for each second of some time.
func (r *rig) flood(customer string, from, to time.Duration) {
	dense := strings.NewReplacer("'5 minutes'", "'1 second'", "'2'", "'0'").Replace(busySQL)
	tx := ok(r.relay.Begin(r.Context()))
	ok(tx.Exec(r.Context(), `SET LOCAL session_replication_role = replica`))
	ok(tx.Exec(r.Context(), dense, customer, r.zero.Add(from), r.zero.Add(to)))
	ok(0, tx.Commit(r.Context()))
}

// Late usage is found before and after more new items than one statement reads, though each portion ends a turn.
func TestManyNewItemsHideNone(t *testing.T) {
	pgtest.Long(t)
	r := newKept(t)
	r.crowd(1, "tokens")
	r.subscribe("tokens", plain, "")
	r.use("100", hour)
	k := r.watching()
	r.late("7")
	r.flood("cus_free", 0, 28*hour)
	r.customer = "cus_x00000"
	r.late("7")
	k.PauseAfter(time.Nanosecond)
	for range 5 {
		r.round(k)
	}
	r.unsettled("7 late", "7 late")
}

// A customer's lines are confirmed one by one if together they have too many items.
func TestLongLinesAreConfirmedApart(t *testing.T) {
	pgtest.Long(t)
	r := newRigAt(t, sandbox.Readings{}, 2*day+6*hour)
	r.subscribe("tokens", plain, "")
	r.flood(r.customer, hour, 10*hour)
	r.flood(r.customer, day+hour, day+9*hour)
	k := confirming(r.keeper(fullKey, 0))
	var portions int
	k.DB = watchedDB{DB: k.DB, before: func(sql string) { portions += strings.Count(sql, "SET prove_at = p.next") }}
	r.round(k)
	if confirmed := r.text(`SELECT count(confirmed_at)::text FROM weir.deliveries`); portions < 2 || confirmed != "61200" {
		t.Errorf("%s items were confirmed in %d portions", confirmed, portions)
	}
}
