package admin

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

func (d *desk) filter(query string) inspect.Filter {
	d.t.Helper()
	values, err := url.ParseQuery(query)
	d.must(err)
	f, err := ParseFilter(values)
	d.must(err)
	d.is(FilterValues(f).Encode(), values.Encode())
	return f
}

// The queue, the list of all items, the count and the preview select the same items.
func TestFiltersAgree(t *testing.T) {
	d := newDesk(t)
	d.pg.Exec(t, `INSERT INTO weir.outbox (mode, mapping_version, exporter, tenant_key, subject_ref, source, order_key, quarantine_reason, payload)
		VALUES ('test', '1', 'stripe', 'a', 'x_1', 's', 'k', 'odd', '{"customer": "c", "meter": "m", "n": 1}'),
		       ('test', '1', 'mail', 'b', 'xy1', NULL, 'k', 'held', '{"feature": "m", "n": "1", "e": "a=b"}'),
		       ('test', '2', 'stripe', 'c', 'z%', 's', NULL, NULL, '{"n": 2}')`)
	d.pg.Exec(t, `SET LOCAL session_replication_role = replica; UPDATE weir.outbox SET inserted_at = now() - interval '3 days' WHERE id = 3`)
	d.fail(3, (*machine.Store).Reject)
	for query, want := range map[string]string{
		"": "3 2 1", "state=rejected": "3", "lane=mail": "2", "reason=odd&reason=horizon_reached": "3 1", "error=horizon": "3",
		"tenant=a&tenant=b": "2 1", "tenant=a&lane=mail": "", "subject=x_": "1", "subject=%25": "3", "ref=xy1": "2", "kind=other": "",
		"source=s": "3 1", "key=k": "2 1", "source=s&mapping=2": "3", "customer=c": "1", "meter=m": "2 1", "age=48h": "3", "id=2": "2",
		"payload=n=1": "2 1", "payload=n=1&payload=n=2": "3 2 1", "payload=n=1&payload=e=a=b": "2", `contains={"n":1}`: "1",
		"preview=" + d.look(Release).Token: "2",
	} {
		for _, queue := range []bool{false, true} {
			f := d.filter(query)
			f.Attention = queue
			page, err := List(t.Context(), d, f)
			d.must(err)
			n, exact, err := Count(t.Context(), d, f)
			d.must(err)
			p, err := d.Preview(t.Context(), Request{Action: Abandon, Filter: f})
			d.must(err)
			if got := idsOf(page); got != want || int(n) != len(page.Items) || !exact || p.Ready != int(n) {
				t.Errorf("%s, queue %v: lists %q, counts %d, previews %d; want %q", query, queue, got, n, p.Ready, want)
			}
		}
	}
	for name, value := range map[string]string{"colour": "red", "state": "open", "age": "soon", "payload": "=1", "before": "0", "n": "1001", "tenant": "\x00"} {
		if _, err := ParseFilter(url.Values{name: {value}}); !errors.As(err, &action.InputError{}) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s=%q: got %v", name, value, err)
		}
	}
}

func idsOf(p *Page) string {
	var ids []string
	for _, r := range p.Items {
		ids = append(ids, strconv.FormatInt(r.ID, 10))
	}
	return strings.Join(ids, " ")
}

func TestPayloadSearchGoesOnWhereItStopped(t *testing.T) {
	d := newDesk(t)
	d.stage(7, "odd", `{}`)
	for oldestFirst, want := range map[bool]string{false: "[7 5 3 | 3 3 | 1 0 |]", true: "[1 3 3 | 5 3 | 7 0 |]"} {
		f := inspect.Filter{Attention: true, Payload: []string{"customer=cus_1"}, OldestFirst: oldestFirst}
		var got []any
		for more := true; more; {
			p, err := page(t.Context(), d, f, 3)
			d.must(err)
			got, more = append(got, idsOf(p), p.Searched, "|"), p.Next != 0
			if oldestFirst {
				f.After = p.Next
			} else {
				f.Before = p.Next
			}
		}
		d.is(got, want)
	}
}

func TestQueueFollowsTheItems(t *testing.T) {
	d := newDesk(t)
	queue := func(want string) {
		t.Helper()
		q, err := Queue(t.Context(), d)
		d.must(err)
		var got []any
		for _, g := range q.Groups {
			p, err := List(t.Context(), d, g.Filter())
			d.must(err)
			d.is([]any{p.Items[0].Code(), Offered(p.Items[0])[0].Name}, "["+g.Code+" "+g.Act+"]")
			got = append(got, g.Items, g.Code, g.Act)
		}
		d.is(got, want)
		d.has(`SELECT count(*) FROM weir.deliveries WHERE attention`, "("+strconv.FormatInt(q.Items, 10)+")")
	}
	d.stage(2, "", `{}`)
	d.stage(2, "timestamp_window", `{}`)
	d.fail(1, (*machine.Store).Doubt)
	d.do(yesTo(d.look(Hold)))
	queue("[2 timestamp_window abandon 1 held release 1 horizon_reached recover]")
	d.do(yesTo(d.look(RecoverAs(machine.Rejected))))
	d.do(yesTo(d.look(Release)))
	d.do(yesTo(d.look(Abandon, "3")))
	const rest = "[1 timestamp_window abandon 1 horizon_reached replace]"
	queue(rest)
	d.pg.Exec(t, `UPDATE weir.attention SET reason = 'wrong', id = id * id; SELECT weir.refresh_attention()`)
	queue(rest)
	d.pg.Exec(t, `TRUNCATE weir.outbox, weir.deliveries`)
	queue("[]")
}

// counted returns how many rows of the items' tables its transaction has read.
func counted(ctx context.Context, tx pgx.Tx) (n int, err error) {
	err = tx.QueryRow(ctx, `SELECT sum(seq_tup_read + idx_tup_fetch) FROM pg_stat_xact_user_tables WHERE relname IN ('outbox', 'deliveries')`).Scan(&n)
	return n, err
}

// One item in a hundred waits, among WEIR_TEST_ITEMS. Counting them reads no item, however many there are.
func TestQueueAmongManyItems(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	d := newDesk(t)
	items, err := strconv.Atoi(cmp.Or(os.Getenv("WEIR_TEST_ITEMS"), "10000"))
	d.must(err)
	for from := 0; from < items; from += 10_000 {
		d.pg.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload)
			SELECT 't' || n % 997, n, 'test', '1', CASE WHEN n % 100 = 0 THEN 'odd' || n % 7 END,
			       jsonb_build_object('customer', 'cus_' || n % 997, 'meter', 'tokens', 'value', 1, 'timestamp', now())
			  FROM generate_series($1::int + 1, $1 + 10000) n`, from)
	}
	d.pg.Exec(t, `ANALYZE weir.outbox, weir.deliveries, weir.attention`)
	last := time.Now()
	took := func(what string) { t.Logf("%s: %v", what, time.Since(last)); last = time.Now() }
	d.must(pgx.BeginFunc(t.Context(), d, func(tx pgx.Tx) error {
		before, err := counted(t.Context(), tx)
		d.must(err)
		took("connect")
		q, err := Queue(t.Context(), tx)
		d.must(err)
		took("count by reason")
		d.is(q.Items, strconv.Itoa(items/100))
		n, _, err := Count(t.Context(), tx, q.Groups[0].Filter())
		d.must(err)
		took("count one reason")
		d.is(n, strconv.FormatInt(q.Groups[0].Items, 10))
		after, err := counted(t.Context(), tx)
		d.is(after-before, "0")
		return err
	}))
	for _, query := range []string{"", "reason=odd3", "tenant=t5", "subject=nothing", "payload=meter=nothing"} {
		f := d.filter(query)
		f.Attention = true
		_, err := List(t.Context(), d, f)
		d.must(err)
		took("list " + query)
	}
	p := d.look(Requeue)
	took("preview")
	d.is(d.do(yesTo(p)).Done, strconv.Itoa(items/100))
	took("requeue")
}

func TestPagesOfLargePayloadsMissNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	d := newDesk(t)
	d.stage(7, "odd", `{"text": "`+strings.Repeat("x", 1_000_000)+`"}`)
	var ids []int64
	d.must(each(t.Context(), d, inspect.Filter{}, func(r *machine.Record) error { ids = append(ids, r.ID); return nil }))
	d.is(ids, "[7 6 5 4 3 2 1]")
}
