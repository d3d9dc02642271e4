package weirtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/weirtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

func configured(t *testing.T, yaml string) string {
	path := filepath.Join(t.TempDir(), "weir.yaml")
	if err := os.WriteFile(path, []byte(yaml), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func exec(t *testing.T, url, sql string) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	if _, err := conn.Exec(t.Context(), sql); err != nil {
		t.Fatal(err)
	}
}

// failing counts the failures of a test instead of reporting them.
type failing struct {
	testing.TB
	failures int
	said     string
}

func (f *failing) Errorf(format string, args ...any) {
	f.failures++
	f.said += fmt.Sprintf(format, args...) + "\n"
}

func TestEachTestStartsEmpty(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	for aggregate, want := range map[string]any{"sum": "7.5", "count": 2, "max": 5, "last": 2.5} {
		config := configured(t, "usage: {meters: {api: {event: tokens, repeat: false, aggregate: "+aggregate+"}}}")
		w := weirtest.New(t, db.URL(), config)
		db.Exec(t, `SELECT weir.record_usage('cus_1', 'api', 5, 'first')`)
		w.AssertBilled("cus_2", "tokens", 0)
		db.Exec(t, `SELECT weir.record_usage('cus_1', 'api', 2.5, 'second')`)
		w.AssertBilled("cus_1", "tokens", want)
	}
}

// Relays send such usage when its hour begins, but a test that moves the application's clock can't wait for that.
func TestUsageDatedAheadCounts(t *testing.T) {
	t.Parallel()
	w := weirtest.New(t, pgtest.Migrated(t).URL(), configured(t, "usage: {meters: {tokens: {}}}"))
	exec(t, w.URL, `INSERT INTO weir.usage (tenant_key, meter, value, at)
	                VALUES ('cus_1', 'tokens', 5, now()), ('cus_1', 'tokens', 7, now() + interval '3 hours')`)
	w.AssertBilled("cus_1", "tokens", 12)
}

func TestWrongAndHeldUsageFail(t *testing.T) {
	t.Parallel()
	f := &failing{TB: t}
	w := weirtest.New(f, pgtest.Migrated(t).URL(), configured(t, "usage: {meters: {tokens: {}}}"))
	w.AssertBilled("cus_1", "tokens", 1)
	exec(t, w.URL, `SELECT weir.record_usage('cus_1', 'tokns')`)
	w.AssertBilled("cus_1", "tokens", 0)
	if f.failures != 2 {
		t.Errorf("got %d failures", f.failures)
	}
}

func TestUnknownMeterFails(t *testing.T) {
	t.Parallel()
	f := &failing{TB: t}
	w := weirtest.New(f, pgtest.Migrated(t).URL(), configured(t, "usage: {meters: {api: {event: tokens}}}"))
	exec(t, w.URL, `SELECT weir.enqueue('t', 'r', 'test', '1',
		jsonb_build_object('customer', 'cus_2', 'meter', 'seats', 'value', '1', 'timestamp', now()))`)
	for meter, want := range map[string]int{"tokens": 0, "seats": 0, "tokns": 1, "api": 1} {
		f.failures = 0
		w.AssertBilled("cus_1", meter, 0)
		if f.failures != want {
			t.Errorf("%s: got %d failures, want %d", meter, f.failures, want)
		}
	}
}

func TestClonesAreIndependent(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, `SELECT weir.record_usage('cus_1', 'tokens', 100)`)
	db.Pool().Reset()
	config := configured(t, "usage: {meters: {tokens: {}}}")
	for n := range 3 {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			w := weirtest.Clone(t, db.URL(), config)
			exec(t, w.URL, fmt.Sprintf(`SELECT weir.record_usage('cus_1', 'tokens', %d)`, n))
			w.AssertBilled("cus_1", "tokens", 100+n)
		})
	}
}

func TestOnlyPayersAreBilled(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE public.accounts (id int, customer text);
		CREATE VIEW public.payers AS SELECT id AS tenant_key, customer FROM public.accounts`)
	config := configured(t, "usage: {customers_from: public.payers, meters: {tokens: {}}}")
	for _, customer := range []string{"cus_1", "cus_2"} {
		db.Exec(t, `TRUNCATE public.accounts`)
		w := weirtest.New(t, db.URL(), config)
		db.Exec(t, `INSERT INTO public.accounts VALUES (1, $1), (2, NULL)`, customer)
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value) SELECT id, 'tokens', 7 FROM public.accounts`)
		w.AssertBilled(customer, "tokens", 7)
	}
}
