package propose

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// bills returns the largest bills of a proposal's trial, as in "cus_1 [7]".
func (p *Proposal) bills() string {
	if p.Trial == nil {
		return "no trial"
	}
	var all []string
	for _, b := range p.Trial.Largest {
		all = append(all, fmt.Sprint(b.Customer, " ", b.Amounts))
	}
	return strings.Join(all, ", ")
}

func TestTrialBillsTheLastMonth(t *testing.T) {
	app := newApplication(t)
	app.create(t, `INSERT INTO teams VALUES (3, 'cus_3');
		CREATE TABLE calls (team_id int, input_tokens int, output_tokens int, created_at timestamptz);
		INSERT INTO calls VALUES (1, 5, NULL, now()), (1, 1, 1, now()), (3, 40, 2, now()), (2, 9, 9, now()),
			(77, 9, 9, now()), (1, 1000, 0, now() - interval '31 days'), (1, 500, 0, now())`)
	given := Answers{Meters: []Meter{{"tokens", "input_tokens + output_tokens"}}, Where: "input_tokens <> 500"}
	check := func() {
		t.Helper()
		p := app.propose(t, given, Site{})
		trial := p.Trial
		got := fmt.Sprint(p.bills(), "; ", trial.Totals, trial.Rows, trial.LeftOut, trial.Free, trial.UnknownTenant)
		if got != "cus_3 [42], cus_1 [7]; [49] 6 1 1 1" || trial.ExampleTenant != "77" || trial.Refusal != "" {
			t.Errorf("got %s in %+v", got, trial)
		}
	}
	check()
	app.Exec(t, `UPDATE calls SET created_at = created_at - interval '1 year'`) // as in an old dump
	check()
}

func TestTrialSaysWhyNobodyIsBilled(t *testing.T) {
	app := newApplication(t)
	app.create(t, `CREATE TABLE calls AS SELECT 1 AS team_id, 2 AS free_team, 77 AS stranger, 5 AS tokens, now() AS created_at`)
	const customer = "teams.stripe_customer_id"
	for want, given := range map[string]Answers{
		"--where":           {Where: "tokens > 9"},
		"--meter":           {Meters: []Meter{{"credits", "-tokens"}}},
		`such as "77"`:      {Tenant: "stranger", Customer: customer},
		"a paying customer": {Tenant: "free_team", Customer: customer},
	} {
		trial := app.propose(t, given, Site{}).Trial
		if !strings.Contains(trial.Refusal+trial.Warning, want) || (trial.Refusal != "") != (given.Tenant == "stranger") {
			t.Errorf("got %+v, want %s, and a refusal only for unknown tenants", trial, want)
		}
	}
	app.Exec(t, `UPDATE teams SET stripe_customer_id = NULL`)
	if p := app.propose(t, Answers{Tenant: "stranger", Customer: customer}, Site{}); p.Trial.Refusal != "" || p.Trial.Warning == "" {
		t.Errorf("before the first customer: got %+v, want only a warning", p.Trial)
	}
	app.Exec(t, `DELETE FROM calls`)
	if p := app.propose(t, Answers{}, Site{}); p.Trial != nil {
		t.Errorf("an empty table has the trial %+v", p.Trial)
	}
}

func TestColumnsThatMayDecideAreNamed(t *testing.T) {
	app := newApplication(t)
	app.create(t, `CREATE TABLE runs (team_id int, credits int, created_at timestamptz,
			has_started bool, is_test int, status text, refunded_at timestamptz, pinned bool);
		INSERT INTO runs VALUES (1, 290, now(), true, 0, 'done', NULL, false), (1, 4, now(), true, 0, 'done', now(), false),
			(1, 125, now(), false, 1, 'queued', NULL, false)`)
	given := Answers{Meters: []Meter{{"credits", "credits"}}}
	p := app.propose(t, given, Site{})
	for _, want := range []string{
		"294 credits (2 rows) with true, 125 credits (1 row) with false", "--where has_started.",
		"coalesce(is_test, 0) = 0", "(1 row) with queued", "refunded_at IS NULL", "true: pinned",
	} {
		if !p.mentions(want) {
			t.Errorf("no note has %q: %q", want, p.Notes)
		}
	}
	given.Where = "has_started"
	if p := app.propose(t, given, Site{}); p.bills() != "cus_1 [294]" || p.mentions("their has_started") {
		t.Errorf("got %s, and the notes %q", p.bills(), p.Notes)
	}
}

// A meter's flag alone means what it meant in the question that has offered it.
func TestMeterOfRunningRows(t *testing.T) {
	app := newApplication(t)
	app.create(t, `CREATE TABLE sessions (team_id int, cpu int, seconds int, started_at timestamptz, ended_at timestamptz);
		INSERT INTO sessions VALUES (1, 4, 60, now() - interval '5 hours', now() - interval '2 hours'),
			(1, 1, 60, now() - interval '9 hours', now() - interval '8 hours')`)
	for _, c := range []struct {
		given Answers
		until string
		want  string
	}{
		{given: Answers{Meters: []Meter{{"cpu_hours", "cpu"}}}, until: "ended_at", want: "13"},
		{given: Answers{Meters: []Meter{{"cpu_minutes", "cpu"}}, At: "started_at"}, until: "ended_at", want: "780"},
		{given: Answers{Meters: []Meter{{"hours", "1"}}, Since: "2020-01-01"}, until: "ended_at", want: "4"},
		{given: Answers{Meters: []Meter{{"cpu_seconds", "cpu * seconds"}}}, want: "300"},
		{given: Answers{Meters: []Meter{{"sessions", "1"}}}, want: "2"},
	} {
		p := app.propose(t, c.given, Site{})
		if p.Until != c.until || p.bills() != "cus_1 ["+c.want+"]" {
			t.Errorf("%s bills %s, want %s", p.Command(), p.bills(), c.want)
		}
	}
}

func TestTenantIsLookedUpByTheKeyThatHasIt(t *testing.T) {
	app := newApplication(t)
	const calls = `CREATE TABLE calls AS SELECT %s, 300 AS tokens, now() AS created_at;`
	for want, c := range map[string]struct{ sql, tenant, customer string }{
		"public.teams.slug": {tenant: "workspace", customer: "teams.stripe_customer_id",
			sql: `ALTER TABLE teams ADD slug text; UPDATE teams SET slug = 'team-' || id;` + fmt.Sprintf(calls, `'team-1' AS workspace`)},
		"public.teams.external_id": {sql: `ALTER TABLE teams ADD external_id int UNIQUE; UPDATE teams SET external_id = 500 + id;` +
			fmt.Sprintf(calls, `501 AS team_id`)},
		"public.orgs.handle": {tenant: "lower(org)", customer: "billing.stripe_customer_id",
			sql: `CREATE TABLE orgs (id int PRIMARY KEY, handle text UNIQUE); INSERT INTO orgs VALUES (7, 'acme');
				CREATE TABLE billing (id int PRIMARY KEY, org_id int REFERENCES orgs, stripe_customer_id text);
				INSERT INTO billing VALUES (1, 7, 'cus_1');` + fmt.Sprintf(calls, `'Acme' AS org`)},
	} {
		t.Run(want, func(t *testing.T) {
			app.create(t, c.sql)
			p := app.propose(t, Answers{Table: "calls", Tenant: c.tenant, Customer: c.customer}, Site{})
			again := app.propose(t, p.Answers, Site{})
			if p.TenantKey != want || p.bills() != "cus_1 [300]" || again.viewSQL != p.viewSQL {
				t.Errorf("joined by %s, and then by %s, it bills %s", p.TenantKey, again.TenantKey, p.bills())
			}
		})
	}
}

// everyFourHours is rows for the volumes v 1 and 2, from 50 hours ago on. n counts the rounds back from the last.
const everyFourHours = ` FROM generate_series(0, 10) n, generate_series(1, 2) v,
	LATERAL (SELECT now() - interval '10 hours' - n * interval '4 hours') t (at)`

func TestReadingsAreNotAddedUp(t *testing.T) {
	app := newApplication(t)
	app.create(t, `CREATE TABLE volume_sizes AS SELECT 1 AS team_id, v AS volume_id, 10 * v AS size_gb, at`+everyFourHours)
	p := app.propose(t, Answers{}, Site{})
	const want = "--at at --meter size_gb_hours=size_gb --aggregate time_weighted --key volume_id --expire-after 8h"
	if !strings.Contains(p.Command(), want) || p.bills() != "cus_1 [1440]" { // 30 for 40 hours, and for 8 more
		t.Errorf("%s bills %s", p.Command(), p.bills())
	}
	if again := app.propose(t, p.Answers, Site{}); again.Command() != p.Command() || len(again.Unsure) > 0 {
		t.Errorf("got %s, and the questions %+v", again.Command(), again.Unsure)
	}
	if p := app.propose(t, Answers{Rows: "events"}, Site{}); p.bills() != "cus_1 [330]" {
		t.Errorf("%s bills %s", p.Command(), p.bills())
	}
}

func TestWhichRowsAreReadings(t *testing.T) {
	pgtest.Long(t)
	app := newApplication(t)
	for name, c := range map[string]struct{ sql, aggregate, key string }{
		"a neutral name": {aggregate: timeWeighted, key: "bucket_name",
			sql: `CREATE TABLE usage AS SELECT 1 AS team_id, 'b' || v AS bucket_name, 1000 * v - n AS bytes, at` + everyFourHours},
		"a tenant behind the thing": {aggregate: timeWeighted, key: "disk_id",
			sql: `CREATE TABLE disks (id int PRIMARY KEY, team_id int); INSERT INTO disks VALUES (1, 1), (2, 1);
				CREATE TABLE usage AS SELECT v AS disk_id, 5 AS size, at` + everyFourHours},
		"a row a day": {aggregate: timeWeighted,
			sql: `CREATE TABLE usage (team_id int, day date, storage_bytes int, PRIMARY KEY (team_id, day));
				INSERT INTO usage SELECT 1, current_date - n, 500 FROM generate_series(0, 9) n`},
		"heads": {aggregate: "max",
			sql: `CREATE TABLE usage AS SELECT v AS team_id, 7 AS active_users, at` + everyFourHours},
		"regular sums of tokens": {sql: `CREATE TABLE usage AS SELECT v AS team_id, 10 * v AS tokens, at` + everyFourHours},
		"regular transfers":      {sql: `CREATE TABLE usage AS SELECT v AS team_id, 10 * v AS egress_gb, at` + everyFourHours},
		"uploads": {sql: `CREATE TABLE usage AS SELECT 1 AS team_id, n * 7919 % 1000 AS size_bytes,
			now() - n * n * interval '1 minute' AS at FROM generate_series(1, 50) n`},
	} {
		t.Run(name, func(t *testing.T) {
			app.create(t, c.sql)
			p := app.propose(t, Answers{Table: "usage"}, Site{})
			if p.Aggregate != c.aggregate || p.Key != c.key || p.Trial.Customers != 1 {
				t.Errorf("%s bills %s", p.Command(), p.bills())
			}
		})
	}
}

// Both columns of members have the tenants 2 and 3, and the wrong one bills B for the usage of A.
func TestSeveralKeysHaveTheTenants(t *testing.T) {
	app := newApplication(t)
	app.create(t, `CREATE TABLE members (id int PRIMARY KEY, ext int, stripe_id text);
		INSERT INTO members VALUES (1, 2, 'cus_A'), (2, 3, 'cus_B'), (3, 1, NULL);
		CREATE TABLE exports (member_ext int, author int, credits int, created_at timestamptz);
		INSERT INTO exports VALUES (2, 2, 20, now()), (3, 3, 200, now())`)
	const right = "cus_B [200], cus_A [20]"
	given := Answers{Table: "exports", Tenant: "member_ext", Customer: "members.stripe_id"}
	if p := app.propose(t, given, Site{}); p.bills() != right || p.unsureAbout("tenant") {
		t.Errorf("by its name, %s bills %s, and asks %+v", p.TenantKey, p.bills(), p.Unsure)
	}

	app.Exec(t, `CREATE UNIQUE INDEX ON members (ext)`)
	given.Tenant = "author"
	p := app.propose(t, given, Site{})
	if !strings.Contains(fmt.Sprint(p.Unsure), "--tenant-in public.members.ext") {
		t.Errorf("it joins by %s, and asks %+v", p.TenantKey, p.Unsure)
	}
	second := func(q Question) (int, bool) { return 1, q.About == "tenant" }
	p = app.propose(t, given, Site{Ask: second})
	again := app.propose(t, p.Answers, Site{})
	if p.bills() != right || again.bills() != right || again.unsureAbout("tenant") {
		t.Errorf("the answer bills %s, and %s bills %s", p.bills(), p.Command(), again.bills())
	}

	for _, wrong := range []string{"ext", "members.missing", "exports.author"} {
		given.TenantIn = wrong
		if _, err := New(t.Context(), app.pool, given, Site{}); err == nil || !strings.Contains(err.Error(), "--tenant-in") {
			t.Errorf("--tenant-in %s: got %v", wrong, err)
		}
	}
}
