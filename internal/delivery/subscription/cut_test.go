package subscription

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Nothing is lost: a row is found whenever its transaction commits, and only then.
func TestEachCommittedRowOnce(t *testing.T) {
	w := subscribed(t)
	w.yields("")
	slow := w.open(order) // 2
	w.exec(order)         // 3
	w.exec(`BEGIN;` + order + `ROLLBACK`)
	w.exec(`BEGIN; SAVEPOINT a;` + order + `ROLLBACK TO a;` + order + `COMMIT`) // 6
	w.yields("3 6")
	w.exec(order)
	w.yields("7")
	slow()
	w.yields("2")
	w.exec(`UPDATE public.orders SET labels = 5; ALTER TABLE public.orders ADD rewritten float DEFAULT random()`)
	w.yields("")
	w.exec(w.documented("Earlier rows")[0])
	w.yields("1")

	w.exec(`INSERT INTO public.orders (account, labels) VALUES ('cus_1', 0)`)
	w.yields("")
	if s := w.status(); s.Items != 5 || s.Skipped != 1 || s.Held+s.Waiting != 0 || !strings.Contains(s.Problem, "(4 changed)") {
		t.Errorf("got %+v", s)
	}
	w.exec(w.documented("Ending a table subscription")[0])
	if _, err := Cut(t.Context(), w.relay, "orders"); !errors.Is(err, errUnknown) {
		t.Errorf("got %v", err)
	}
}

// A snapshot takes its own transaction for ended if a later one has.
func TestRowsOfTheSubscribingTransaction(t *testing.T) {
	w := subscribed(t)
	w.exec(`DELETE FROM weir.subscriptions`)
	tx, err := w.app.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_, first := tx.Exec(t.Context(), order)
	w.exec(order)
	_, second := tx.Exec(t.Context(), `SELECT weir.subscribe('orders')`)
	if err := errors.Join(first, second, tx.Commit(t.Context())); err != nil {
		t.Fatal(err)
	}
	w.yields("2")
}

func TestIdleCutsWriteOnlyTheHeartbeat(t *testing.T) {
	w := subscribed(t)
	w.exec(`DELETE FROM weir.subscriptions; SELECT weir.subscribe('orders')`)
	const version = `SELECT (xmin, xmax) FROM weir.subscriptions`
	before := w.text(version)
	if w.cut(); w.text(version) != before {
		t.Error("a cut without rows has written")
	}
	w.exec(`ALTER TABLE weir.subscriptions ALTER copied DROP EXPRESSION; UPDATE weir.subscriptions SET cut_at = now() - interval '6 minutes'`)
	if s := w.status(); !strings.Contains(s.Problem, "no relay has followed it") {
		t.Errorf("got %+v", s)
	}
	if w.cut(); w.status().Problem != "" {
		t.Errorf("got %+v", w.status())
	}
}

func TestLargeTransactionKeepsItsOrder(t *testing.T) {
	w := subscribed(t)
	w.exec(`INSERT INTO public.orders (account, labels) SELECT 'cus_1', 1 FROM generate_series(1, 5500)`)
	if done, err := Cut(t.Context(), w.relay, "orders"); err != nil || done.Items != pageSize || !done.More || w.status().Waiting != 4500 {
		t.Fatalf("got %+v, %v, %+v", done, err, w.status())
	}
	w.exec(order)
	w.yields(w.text(`SELECT string_agg(n::text, ' ') FROM generate_series(2, 5502) n`))
}

func TestSeveralItemsOfARow(t *testing.T) {
	w := subscribed(t)
	w.exec(mapping(`md5(id::text)::uuid AS key, exporter, account AS order_key, '{}'::jsonb AS payload
		FROM public.orders, unnest('{kafka,nats}'::text[]) exporter`))
	w.exec(order)
	if done := w.cut(); done.Items != 2 || done.Skipped != 0 {
		t.Errorf("got %+v", done)
	}
	if got := w.text(`SELECT array_agg(exporter || order_key ORDER BY exporter) FROM weir.outbox`); got != "{kafkacus_1,natscus_1}" {
		t.Errorf("got %s", got)
	}
}

// One problem stops nothing else, not even the other rows of its transaction.
func TestBadRowsWaitAlone(t *testing.T) {
	w := subscribed(t)
	w.exec(mapping(`id AS key, jsonb_build_object('share', 10 / labels) AS payload FROM public.orders`))
	w.exec(`INSERT INTO public.orders (account, labels) VALUES ('a', 1), ('a', 0), ('a', 1), ('', 1), ('a ', 1), ('a', 1), ('a', 1), ('a', 1)`)
	w.exec(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('a', 'order:7', 'test', '1', '{"share": 3}')`)
	rival := w.open(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('a', 'order:8', 'test', '1', '{"share": 10}')`)
	done := w.cut()
	want := []Row{{"3", "division by zero"}, {"5", "tenant_key"}, {"6", "ends with a space"}, {"7", "another payload"}, {"8", "lock timeout"}}
	fits := func(got, want Row) bool { return got.Key == want.Key && strings.Contains(got.Error, want.Error) }
	if s := w.status(); !slices.EqualFunc(done.Held, want, fits) || !slices.EqualFunc(s.Sample, want, fits) || s.Held != 5 {
		t.Errorf("got %+v and %+v", done, s)
	}
	rival()
	w.later()
	if done := w.cut(); len(done.Held) != 0 || done.Items != 0 || w.status().Held != 4 {
		t.Errorf("want nothing new, and the row whose item is there settled; got %+v, %+v", done, w.status())
	}
	w.yields("7 8 2 4 9")
	w.exec(`UPDATE public.orders SET account = 'a', labels = 2; DELETE FROM public.orders WHERE id = 7`)
	w.later()
	w.yields("3 5 6")
	if s := w.status(); s.Held != 0 || s.Skipped != 1 {
		t.Errorf("got %+v", s)
	}
}

// A view that is wrong as a whole holds no rows and loses none.
func TestWrongViews(t *testing.T) {
	w := subscribed(t)
	w.exec(order + `CREATE DOMAIN public.mine AS bigint`)
	const payload = `, '{}'::jsonb AS payload FROM public.orders`
	for columns, want := range map[string]string{
		`id AS key FROM public.orders`:                    "lacks the column payload",
		`id AS key, 'kafka' AS exportr` + payload:         "exporter",
		`id::public.mine AS key` + payload:                "plain type",
		`NULL::int AS key` + payload:                      "primary key",
		`id AS key, 1 AS payload FROM public.orders`:      "is of type jsonb",
		`id AS key` + payload + ` WHERE 1 / (id - 2) > 0`: "division by zero",
	} {
		w.exec(mapping(columns))
		_, err := Cut(t.Context(), w.relay, "orders")
		if rehearsed := Rehearse(t.Context(), w.relay, "orders"); !strings.Contains(fmt.Sprint(err), want) || !strings.Contains(fmt.Sprint(rehearsed), want) {
			t.Errorf("%s: want %q, got %v and %v", columns, want, err, rehearsed)
		}
	}
	w.exec(mapping(`id AS key` + payload))
	if err := Rehearse(t.Context(), w.relay, "orders"); err != nil || w.take() != "" {
		t.Errorf("a rehearsal has left items, or failed: %v", err)
	}
	w.yields("2")
}

func TestWrongTablesAreNamed(t *testing.T) {
	w := subscribed(t)
	for _, tt := range [][2]string{
		{`DROP INDEX public.orders_weir_orders_idx`, "create an index"},
		{`ALTER TABLE public.orders ALTER weir_orders SET DEFAULT '0'`, "new rows aren't marked"},
		{`ALTER TABLE public.orders RENAME weir_orders TO other`, "has the column weir_orders"},
		{`DROP VIEW weir.subscription_orders`, "its view is gone"},
	} {
		if w.exec(tt[0]); !strings.Contains(w.status().Problem, tt[1]) {
			t.Errorf("%s: got %+v", tt[0], w.status())
		}
	}
}

// Nothing twice: relays cut at once, and lose their connections at any point, while producers write.
func TestRivalsThatDie(t *testing.T) {
	pgtest.Long(t)
	w := subscribed(t)
	running, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer stop()
	var cuts, deaths atomic.Int32
	for range 3 {
		all.Go(func() {
			for running.Err() == nil {
				if _, err := w.app.Exec(t.Context(), order+`SELECT pg_sleep(random() / 50);`+order); err != nil {
					t.Error(err)
				}
			}
		})
		all.Go(func() {
			for n := 0; running.Err() == nil; n++ {
				ctx, cancel := context.WithTimeout(t.Context(), 200*time.Microsecond<<(n%16))
				if done, err := Cut(ctx, w.relay, "orders"); done.Items > 0 {
					cuts.Add(1)
				} else if err != nil && ctx.Err() != nil {
					deaths.Add(1)
				}
				cancel()
			}
		})
	}
	var got []string
	pgtest.Eventually(t, 2*time.Minute, func() bool {
		got = append(got, strings.Fields(w.take())...)
		return cuts.Load() >= 50 && deaths.Load() >= 20
	})
	stop()
	all.Wait()
	want := strings.Fields(w.text(`SELECT string_agg(id::text, ' ') FROM public.orders WHERE id > 1`))
	pgtest.Eventually(t, time.Minute, func() bool {
		w.later()
		done, err := Cut(t.Context(), w.relay, "orders")
		return err == nil && !done.More && len(done.Held) == 0
	})
	got = append(got, strings.Fields(w.take())...)
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%d rows have become %d items, or other ones", len(want), len(got))
	}
}

func TestHangingRowWaitsAlone(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	w := subscribed(t)
	w.exec(`CREATE FUNCTION public.slow(seconds int) RETURNS jsonb STABLE LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(seconds); RETURN '{}'; END $$`)
	w.exec(mapping(`id AS key, public.slow(labels - 1) AS payload FROM public.orders`))
	w.exec(`INSERT INTO public.orders (account, labels) VALUES ('a', 999)`)
	if done := w.cut(); len(done.Held) != 1 || !strings.Contains(done.Held[0].Error, "statement timeout") {
		t.Errorf("got %+v", done)
	}
	w.exec(order)
	w.yields("3")
}
