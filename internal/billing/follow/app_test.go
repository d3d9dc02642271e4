package follow

import (
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// app is an application with the table jobs.
type app struct {
	*testing.T
	db       *pgtest.DB
	owner    *connect.Pool // for what a command does
	relay    *connect.Pool // for what a relay does
	session  *pgx.Conn
	settings Settings
}

const (
	columns = `(id int PRIMARY KEY, n int, account text DEFAULT 'a', at timestamptz DEFAULT now(), ended timestamptz,
		ok boolean DEFAULT true, prompt text DEFAULT 'secret')`
	plain       = `CREATE TABLE jobs ` + columns + `;`
	partitioned = `CREATE TABLE jobs ` + columns + ` PARTITION BY RANGE (id);
		CREATE TABLE low PARTITION OF jobs FOR VALUES FROM (MINVALUE) TO (0);
		CREATE TABLE high PARTITION OF jobs FOR VALUES FROM (0) TO (1000000);`
	events = `tenant: account, at: at, where: ok, meters: {sum: {value: n}}`
)

// newApp has a meter for each aggregate, under that name.
func newApp(t *testing.T, tables string) *app {
	t.Parallel()
	return appOn(t, pgtest.Migrated(t), tables)
}

func appOn(t *testing.T, db *pgtest.DB, tables string) *app {
	a := &app{T: t, db: db, settings: Settings{Meters: map[string]count.Meter{}}}
	a.owner = pgtest.Open(t, a.db.URL(), nil)
	a.relay = relaytest.Pool(t, a.db)
	a.session = a.connect()
	for name := range strings.FieldsSeq("sum count max last unique time_weighted") {
		a.settings.Meters[name] = count.Meter{Aggregate: name}
		a.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ($1::text, $1::text, 'test')`, name)
	}
	a.exec(tables)
	return a
}

func (a *app) must(err error) {
	a.Helper()
	if err != nil {
		a.Fatal(err)
	}
}

func (a *app) connect() *pgx.Conn { return a.connectTo(a.db.URL()) }

func (a *app) connectTo(url string) *pgx.Conn {
	conn, err := pgx.Connect(a.Context(), url)
	a.must(err)
	a.Cleanup(func() { _ = conn.Close(a.Context()) })
	return conn
}

func (a *app) exec(sql string) {
	a.Helper()
	if _, err := a.session.Exec(a.Context(), sql); err != nil {
		a.Fatalf("%s: %#v", sql, err)
	}
}

// set changes the settings of jobs, but not the database.
func (a *app) set(entry string) {
	a.settings.Tables = nil
	a.must(yaml.Unmarshal([]byte("jobs: {"+entry+"}"), &a.settings.Tables))
}

func (a *app) follow(entry string) {
	a.Helper()
	a.set(entry)
	a.must(a.settings.Validate())
	_, err := a.settings.Apply(a.Context(), a.owner, true, 500*time.Millisecond)
	a.must(err)
}

func (a *app) upkeep() {
	a.Helper()
	a.must((&Upkeep{DB: a.relay}).Run(a.Context()))
}

// trim leaves the raw usage as usage.keep does: counted, and gone.
func (a *app) trim() {
	a.cut("")
	a.exec(`TRUNCATE weir.usage_default;
		INSERT INTO weir.usage_partitions (name, lo, hi, newest, meters, emptied_at)
		VALUES (gen_random_uuid(), '1', '2', now(), '{}', now())`)
}

func (a *app) is(sql, want string) {
	a.Helper()
	got, err := fetch.Values[string](a.Context(), a.session, "check", sql)
	if err != nil || strings.Join(got, ", ") != want {
		a.Fatalf("got %q (%v), want %q", got, err, want)
	}
}

// billSQL adds up what weir.usage_so_far says of this month and the three before it.
const billSQL = `
SELECT concat_ws(' ', tenant, nullif(nullif(meter, 'sum'), 'time_weighted'), round(sum(total)))
  FROM unnest('{a,b,c}'::text[]) tenant, (SELECT meter FROM weir.usage UNION SELECT 'sum') m, generate_series(0, 3) i,
       weir.usage_so_far(tenant, meter, now() - i * interval '1 month')
 GROUP BY tenant, meter HAVING round(sum(total)) <> 0 ORDER BY tenant, meter`

// bills checks the quantities, and the cases of the problems, which follow an exclamation mark.
func (a *app) bills(want string) {
	a.Helper()
	bill, codes, _ := strings.Cut(want, "!")
	problems, err := a.settings.Problems(a.Context(), a.relay)
	a.must(err)
	var got []string
	for _, p := range problems {
		got = append(got, p.Name())
	}
	if strings.Join(got, " ") != codes {
		a.Fatalf("got the problems %+v, want %q", problems, codes)
	}
	a.is(billSQL, strings.TrimSpace(bill))
}
