package periods_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/fromstripe"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

func ok[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Learning, giving and recounting read neither the edges nor the windows of earlier years.
func TestRoundsReadOnlyRecentPeriods(t *testing.T) {
	pgtest.Long(t)
	const old = 20_000
	box := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "seats"}}})
	server := httptest.NewServer(box.Handler())
	defer server.Close()
	post := func(path, form string) string {
		r, w := httptest.NewRequest(http.MethodPost, path, strings.NewReader(form)), httptest.NewRecorder()
		r.SetBasicAuth("sk_test_weir", "")
		box.Handler().ServeHTTP(w, r)
		return regexp.MustCompile(`price_\w+`).FindString(w.Body.String())
	}
	price := post("/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&recurring[interval]=month&recurring[usage_type]=metered&recurring[meter]=mtr_test_seats")
	post("/v1/subscriptions", "customer=cus_1&items[0][price]="+price)

	// With one connection, its statistics are complete.
	first, other := ok(connect.Open(t.Context(), pgtest.Migrated(t).URL(), 2, nil)), ok(connect.Open(t.Context(), pgtest.Migrated(t).URL(), 1, nil))
	defer first.Close()
	defer other.Close()
	exec := func(sql string, args ...any) { ok(other.Exec(t.Context(), sql, args...)) }
	exec(`SET session_replication_role = replica`)
	exec(`INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('seats', 'max', 'test')`)
	exec(`
		WITH e AS (
		    INSERT INTO weir.edges (tenant_key, at, meters, learnt)
		    SELECT 'cus_' || n % 10, date_trunc('hour', now()) - interval '100 days' - n * interval '1 hour', '{seats}', jsonb_build_object('seats', 'cus_' || n % 10)
		      FROM generate_series(1, $1::int) n
		 RETURNING *)
		INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at)
		SELECT 'usage', tenant_key, 'tokens', at, '{}', at + interval '1 hour', 'sum', 1, 1, 1, at FROM e`, old)
	exec(`RESET session_replication_role`)
	exec(`ANALYZE`)
	read := func() (rows int) {
		exec(`SELECT pg_stat_force_next_flush()`)
		if err := other.QueryRow(t.Context(), `
			SELECT (SELECT sum(seq_tup_read) FROM pg_stat_user_tables WHERE relname = ANY ($1)) + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes WHERE relname = ANY ($1))`,
			[]string{"edges", "windows"}).Scan(&rows); err != nil {
			t.Fatal(err)
		}
		return rows
	}
	records := fromstripe.Of(ok(stripe.New(stripe.Config{Key: "sk_test_weir", URL: server.URL})))
	there := func(context.Context) error { return nil }
	l := &periods.Learner{
		DB: first, Databases: []periods.Database{{Label: "a", DB: first, Check: there}, {Label: "b", DB: other, Check: there}},
		Lane: "stripe", Meters: []periods.Meter{{Name: "seats", Event: "seats", Periodic: true}}, Provider: records.Subscriptions(),
		Allowance: ok(reconcile.New(reconcile.Config{DB: first, Exporter: "stripe", Records: records})).Lender(), Interval: time.Microsecond, Logger: slog.Default(),
	}
	before := read()
	for range 8 { // prepared statements get their general plans
		ok(first.Exec(t.Context(), `UPDATE weir.audits SET next_at = now()`))
		ok(l.RunIfDue(t.Context()))
		if err := divide.Recount(t.Context(), other); err != nil {
			t.Fatal(err)
		}
	}
	rows := read() - before
	if t.Logf("8 rounds have read %d rows", rows); rows > old/4 {
		t.Errorf("8 rounds have read %d rows, with %d old edges and windows", rows, old)
	}
	var learnt int
	if err := other.QueryRow(t.Context(), `SELECT count(*) FROM weir.edges WHERE at > now() - interval '1 day'`).Scan(&learnt); err != nil || learnt != 2 {
		t.Errorf("want 2 new edges, got %d, %v: %+v", learnt, err, ok(periods.States(t.Context(), first)))
	}
}
