package propose

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// application is a database whose tables a test replaces for each case.
type application struct {
	*pgtest.DB
	pool *connect.Pool
}

func newApplication(t *testing.T) *application {
	t.Parallel()
	return &application{DB: pgtest.New(t)}
}

// create leaves only a paying team 1, a free team 2, and what sql makes.
func (a *application) create(t *testing.T, sql string) {
	t.Helper()
	a.pool = pgtest.Open(t, a.URL(), nil) // without the statements that were prepared for other tables
	a.Exec(t, `DROP SCHEMA public CASCADE; CREATE SCHEMA public;
		CREATE TABLE teams (id int PRIMARY KEY, stripe_customer_id text);
		INSERT INTO teams VALUES (1, 'cus_1'), (2, NULL);`+sql)
}

// propose returns a proposal whose SQL fits the table.
func (a *application) propose(t *testing.T, given Answers, site Site) *Proposal {
	t.Helper()
	p, err := New(t.Context(), a.pool, given, site)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Follow(t.Context(), a.pool); err != nil {
		t.Fatal(err)
	}
	p.Try(t.Context())
	if p.mentions("couldn't try") {
		t.Fatal(p.Notes)
	}
	return p
}

func (a *application) finds(t *testing.T, sql, want string) {
	t.Helper()
	got, err := fetch.Values[string](t.Context(), a.pool, "check", sql)
	if err != nil || strings.Join(got, ", ") != want {
		t.Errorf("%s\ngot %q (%v), want %q", sql, got, err, want)
	}
}

func (p *Proposal) unsureAbout(subject string) bool {
	return slices.ContainsFunc(p.Unsure, func(q Question) bool { return q.About == subject })
}

func (p *Proposal) mentions(text string) bool {
	return strings.Contains(strings.Join(p.Notes, "\n"), text)
}

const (
	renders = `CREATE TABLE renders AS
		SELECT 1 AS team_id, 3 AS pages, now() - n * interval '1 minute' AS created_at FROM generate_series(1, 1500) n;`
	emptyUsage = `CREATE TABLE usage_events (team_id int, quantity int, created_at timestamptz);`
	dailyUsage = `CREATE TABLE daily_usage (team_id int, day date, pages int, PRIMARY KEY (team_id, day));`
)

func TestTableWithTheUsageWins(t *testing.T) {
	app := newApplication(t)
	for name, c := range map[string]struct {
		rival  string
		unsure bool
		oldJob bool
	}{
		"empty, with a likely name": {rival: emptyUsage, unsure: true},
		"empty, with stale statistics": {unsure: true, rival: emptyUsage +
			`INSERT INTO usage_events TABLE renders; ANALYZE usage_events; DELETE FROM usage_events`},
		"abandoned": {unsure: true, rival: emptyUsage +
			`INSERT INTO usage_events SELECT 1, 1, now() - interval '1 year' FROM generate_series(1, 5000)`},
		"reports, by their name": {oldJob: true, rival: `CREATE TABLE usage_reports AS TABLE renders`},
		"reports, by their columns": {oldJob: true, rival: `CREATE TABLE metered_usage AS
			SELECT *, now() AS period_start, now() AS period_end, true AS sent_to_stripe FROM renders`},
		"a larger log": {rival: `CREATE TABLE audit_logs AS
			SELECT 1 AS team_id, now() AS created_at FROM generate_series(1, 20000)`},
		"a busier table with a quantity": {unsure: true, rival: `CREATE TABLE hits AS
			SELECT 1 AS team_id, 1 AS count, now() AS created_at FROM generate_series(1, 5000)`},
		"limits": {rival: `CREATE TABLE usage_limits AS TABLE renders`},
	} {
		t.Run(name, func(t *testing.T) {
			app.create(t, renders+c.rival)
			p := app.propose(t, Answers{}, Site{})
			if p.Table != "public.renders" || p.Candidates[0].Rows != 1500 || len(p.Candidates) != 2 {
				t.Errorf("got %+v", p.Candidates)
			}
			if p.unsureAbout("table") != c.unsure || p.mentions("--old-job") != c.oldJob {
				t.Errorf("got the questions %+v, and the notes %q", p.Unsure, p.Notes)
			}
		})
	}
}

func TestKindOfRows(t *testing.T) {
	app := newApplication(t)
	const period = "--rows counters --period-start period_start --period-end period_end"
	for name, c := range map[string]struct {
		table, columns, then string // each table also has id, team_id and created_at
		want                 string
		unsure               bool
	}{
		"an allowance with nullable bounds": {table: "allowances", unsure: true,
			columns: "valid_from timestamptz, valid_to timestamptz, credits_used int, credits_limit int",
			want:    "--rows counters --period-start valid_from --period-end valid_to"},
		"a period in a key": {table: "usage", want: period,
			columns: "period_start timestamptz, period_end timestamptz, calls int, UNIQUE (team_id, period_start)"},
		"a period without a key": {table: "usage", want: period, unsure: true,
			columns: "period_start timestamptz, period_end timestamptz, calls int"},
		"a row that moves on": {table: "quotas", want: period,
			columns: "period_start timestamptz, period_end timestamptz, used int, UNIQUE (team_id)"},
		"a key with an expression": {table: "usage", columns: "day date, model text, calls int",
			then: "CREATE UNIQUE INDEX ON usage (team_id, day, coalesce(model, ''))", want: "--rows counters --day day"},
		"events that name their period": {table: "usage", columns: "period_start date, calls int", unsure: true,
			then: "INSERT INTO usage SELECT n, 1, now(), now(), 1 FROM generate_series(1, 9) n", want: "--at created_at"},
		"events with a key": {table: "usage", want: "--at created_at",
			columns: "request_id text, day date, calls int, UNIQUE (team_id, request_id, day)"},
		"a row for each feature": {table: "usage", columns: "feature text, calls int, UNIQUE (team_id, feature)",
			want: "--rows counters", unsure: true},
		"a row for each add-on": {table: "usage", want: "--rows counters", unsure: true,
			columns: "addon_id int, calls int, updated_at timestamptz, UNIQUE (team_id, addon_id)",
			then:    "CREATE TABLE addons (id int PRIMARY KEY)"},
		"a reset": {table: "usage", columns: "calls int, resets_at timestamptz",
			want: "--rows restarting_counters", unsure: true},
		"no reset": {table: "usage", columns: "lifetime_calls int, UNIQUE (team_id)",
			want: "--rows lifetime_counters", unsure: true},
		"rows that change for days": {table: "usage", columns: "calls int, updated_at timestamptz", unsure: true,
			then: "INSERT INTO usage VALUES (1, 1, now() - interval '9 days', 160, now())", want: "--rows counters"},
		"updates in the statistics": {table: "usage", columns: "calls int", want: "--rows counters", unsure: true,
			then: "INSERT INTO usage VALUES (1, 1, now(), 0);" + strings.Repeat("UPDATE usage SET calls = calls + 1;", 30) +
				"SELECT pg_stat_force_next_flush()"},
		"machines with a size": {table: "machines", columns: "memory_gb int, terminated_at timestamptz",
			then: "INSERT INTO machines VALUES (1, 1, now() - interval '2 days', 8, now())",
			want: "--at created_at --until terminated_at"},
		"volumes without rows": {table: "volumes", columns: "size_gb int, deleted_at timestamptz",
			want: "--at created_at --until deleted_at", unsure: true},
		"jobs with a quantity": {table: "jobs", columns: "tokens int, started_at timestamptz, ended_at timestamptz",
			want: "--at ended_at"},
	} {
		t.Run(name, func(t *testing.T) {
			app.create(t, "CREATE TABLE "+c.table+" (id int PRIMARY KEY, team_id int, created_at timestamptz, "+
				c.columns+");"+c.then)
			p := app.propose(t, Answers{}, Site{})
			var shape Proposal
			shape.setShape(p.Answers)
			if shape.flags() != c.want || p.unsureAbout("rows") != c.unsure {
				t.Errorf("got %s, and the questions %+v", shape.flags(), p.Unsure)
			}
		})
	}
}

// However a row writes its period, the proposed SQL gives the first day and the day after the last, or nothing.
func TestPeriods(t *testing.T) {
	app := newApplication(t)
	const day = "2026-03-05 2026-03-06"
	const month = "2026-03-01 2026-04-01"
	for columns, want := range map[string]string{
		`date '2026-03-05' AS "usageDate"`:                                             day,
		`'2026-03-05' AS date`:                                                         day,
		`timestamp '2026-03-05' AS day`:                                                day,
		`timestamptz '2026-03-05 12:00Z' AS day`:                                       day,
		`date '2026-03-01' AS month`:                                                   month,
		`'2026-03' AS billing_period`:                                                  month,
		`202603 AS year_month`:                                                         month,
		`2026 AS year, 3 AS month`:                                                     month,
		`date '2026-03-01' AS start_date, date '2026-03-31' AS end_date`:               month,
		`date '2026-03-01' AS cycle_start, date '2026-04-01' AS cycle_end`:             month,
		`timestamp '2026-03-01' AS period_start, timestamp '2026-03-31' AS period_end`: month,
		`date '2026-03-05' AS period_start`:                                            "",
		`date '2026-03-01' AS date, 'month' AS granularity`:                            "",
		`'March' AS month`:                                                             "",
		`'2026-03' AS week`:                                                            "",
		`2026 AS year, 0 AS month`:                                                     "",
	} {
		t.Run(columns, func(t *testing.T) {
			app.create(t, `CREATE TABLE usage AS SELECT 1 AS team_id, 160 AS calls, `+columns)
			p := app.propose(t, Answers{}, Site{})
			switch f := p.Followed; {
			case f.Rows != "counters":
				t.Errorf("got %+v", f)
			case f.Day != "":
				app.finds(t, "SELECT concat_ws(' ', "+f.Day+", "+f.Day+" + 1) FROM public.usage", want)
			case f.PeriodStart != "":
				app.finds(t, "SELECT ("+f.PeriodStart+")::date || ' ' || ("+f.PeriodEnd+")::date FROM public.usage", want)
			case want != "" || !p.mentions("--period-start"):
				t.Errorf("got no period, and the notes %q", p.Notes)
			}
		})
	}
}

// In each schema, the proposed meter, tenant and query bill cus_9 for 7.
func TestWhoPaysForWhat(t *testing.T) {
	app := newApplication(t)
	for name, sql := range map[string]string{
		"tenants without a table": `CREATE TABLE subscriptions (id int PRIMARY KEY, user_id text, stripe_customer_id text);
			INSERT INTO subscriptions VALUES (1, 'u', 'cus_Old'), (2, 'u', 'cus_9'), (3, 'u', NULL);
			CREATE TABLE calls AS SELECT 'u' AS user_id, 7 AS tokens, now() AS created_at`,
		"nested JSON": `CREATE TABLE organizations (id int PRIMARY KEY, config json);
			INSERT INTO organizations VALUES (1, '{"stripe": {"customerId": "cus_9"}}'), (2, 'null');
			CREATE TABLE calls AS SELECT 1 AS org_id, 7 AS tokens, 1772323200000 AS created_at`,
		"a counter in the tenant's row": `ALTER TABLE teams ADD credits int, ADD credits_used int;
			INSERT INTO teams VALUES (9, 'cus_9', 500, 7)`,
		"two links to one table": `INSERT INTO teams VALUES (9, 'cus_9');
			CREATE TABLE calls (referred_by int REFERENCES teams, team_id int, tokens int, at timestamptz);
			INSERT INTO calls VALUES (1, 9, 7, now())`,
		"a ledger": `INSERT INTO teams VALUES (9, 'cus_9');
			CREATE TABLE credit_ledger AS SELECT 9 AS team_id, unnest('{500, -3, -4}'::int[]) AS amount, now() AS at`,
		"a link that rows lack": `CREATE TABLE users (id int PRIMARY KEY, stripe_customer_id text);
			INSERT INTO users VALUES (1, 'cus_9');
			CREATE TABLE calls AS SELECT NULL::int AS team_id, 1 AS user_id, (n <= 7)::int AS tokens, now() AS at
			FROM generate_series(1, 30) n`,
	} {
		t.Run(name, func(t *testing.T) {
			app.create(t, sql)
			p := app.propose(t, Answers{}, Site{})
			app.finds(t, "SELECT customer || ' ' || sum(v) FROM (SELECT "+p.TenantSQL+", "+p.Meters[0].Value+" FROM "+
				p.TableSQL+") u (tenant_key, v) JOIN ("+p.viewSQL+") c USING (tenant_key) WHERE v <> 0 GROUP BY customer",
				"cus_9 7")
			again := app.propose(t, p.Answers, Site{})
			if again.Command() != p.Command() || again.viewSQL != p.viewSQL || len(again.Unsure) > 0 {
				t.Errorf("%s\nleads to\n%s, and the questions %+v", p.Command(), again.Command(), again.Unsure)
			}
		})
	}
}

func TestMeters(t *testing.T) {
	app := newApplication(t)
	for columns, c := range map[string]struct {
		want   string
		unsure bool
	}{
		"input_tokens int, output_tokens int, total_tokens int":     {want: "input_tokens output_tokens"},
		"tokens int, cache_read_tokens int, cache_write_tokens int": {want: "cache_read_tokens cache_write_tokens tokens"},
		"tokens int, cost numeric":                                  {want: "tokens", unsure: true},
		"day date, calls int, reported_calls int, seats int":        {want: "calls", unsure: true},
		"day date, widgets int":                                     {want: "widgets"},
	} {
		t.Run(columns, func(t *testing.T) {
			app.create(t, "CREATE TABLE usage (team_id int, created_at timestamptz, "+columns+")")
			p := app.propose(t, Answers{}, Site{})
			var values []string
			for _, m := range p.Meters {
				values = append(values, m.Value)
			}
			if strings.Join(values, " ") != c.want || p.unsureAbout("meters") != c.unsure {
				t.Errorf("got %q, and the questions %+v", values, p.Unsure)
			}
		})
	}
}

func TestLinkThatNoRowConfirmsIsNoted(t *testing.T) {
	app := newApplication(t)
	app.create(t, renders)
	if p := app.propose(t, Answers{}, Site{}); p.Trial.Refusal != "" {
		t.Errorf("got %+v", p.Trial)
	}
	app.Exec(t, `UPDATE teams SET stripe_customer_id = NULL`)
	if p := app.propose(t, Answers{}, Site{}); !p.mentions("--customer") {
		t.Errorf("got %q", p.Notes)
	}
	app.Exec(t, `UPDATE renders SET team_id = 77`)
	if p := app.propose(t, Answers{}, Site{}); p.Trial.Refusal != "" || !strings.Contains(p.Trial.Warning, "--tenant") {
		t.Errorf("before the first paying customer: got %+v", p.Trial)
	}
	app.Exec(t, `UPDATE teams SET stripe_customer_id = 'cus_' || id`)
	if p := app.propose(t, Answers{}, Site{}); !strings.Contains(p.Trial.Refusal, "--tenant") {
		t.Errorf("got %+v", p.Trial)
	}
}

// A command that adds a meter goes on with what is set up, whichever table has grown since.
func TestWhatIsSetUpStays(t *testing.T) {
	app := newApplication(t)
	app.create(t, renders+dailyUsage)
	p := app.propose(t, Answers{}, Site{Followed: map[string]follow.Table{"daily_usage": {Rows: "counters"}}})
	if p.Table != "public.daily_usage" || p.Day != "" || len(p.Unsure) > 0 || !p.mentions("--day day") {
		t.Errorf("got %+v", p)
	}
}

func TestLargeTableIsSampledWithoutStatistics(t *testing.T) {
	app := newApplication(t)
	app.create(t, `CREATE TABLE calls (team_id int, tokens int, at timestamptz, body char(500)) PARTITION BY LIST (team_id);
		CREATE TABLE other_calls PARTITION OF calls DEFAULT WITH (fillfactor = 10, autovacuum_enabled = off);
		INSERT INTO calls SELECT 1, 1, now(), '' FROM generate_series(1, 2000)`) // a row a page
	p := app.propose(t, Answers{}, Site{})
	if rows := p.Candidates[0].Rows; rows < 1500 || rows > 2500 || p.table.sampled > 400 {
		t.Errorf("estimated %d rows after reading %v", rows, p.table.sampled)
	}
}

func TestLockedTableIsNotTakenForEmpty(t *testing.T) {
	app := newApplication(t)
	app.create(t, renders+emptyUsage+`ANALYZE renders`)
	tx, err := app.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context()) //nolint:errcheck // it only holds the lock
	if _, err := tx.Exec(t.Context(), `LOCK renders`); err != nil {
		t.Fatal(err)
	}
	p, err := New(t.Context(), app.pool, Answers{}, Site{})
	if err != nil || p.Table != "public.renders" || !p.mentions("55P03") {
		t.Errorf("got %+v, %v", p, err)
	}
}
