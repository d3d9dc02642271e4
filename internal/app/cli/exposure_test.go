package cli

import (
	"context"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// hosted is an application that relies on row security, and whose owner is no superuser. In its SQL and commands, @
// stands for the prefix of its roles.
type hosted struct {
	t     *testing.T
	db    *pgtest.DB
	owner *cli
	file  string // of the settings
}

const (
	defaultsInPublic = `ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO @anon, @relay`
	// openView is what release 0.4.0 creates.
	openView = `CREATE VIEW public.weir_customers AS
		SELECT id AS tenant_key, stripe_customer_id AS customer FROM public.accounts;`
	grantRoles = "migrate roles --relay @relay --producer @app --consumer @app --operator @staff --reader @staff"
)

func defaultsEverywhere(roles string) (sql string) {
	for _, kind := range []string{"TABLES", "SEQUENCES", "FUNCTIONS", "SCHEMAS"} {
		sql += "ALTER DEFAULT PRIVILEGES GRANT ALL ON " + kind + " TO " + roles + ";"
	}
	return sql
}

func newHosted(t *testing.T, defaults string) *hosted {
	t.Parallel()
	h := &hosted{t: t, db: pgtest.New(t)}
	const roles = "@owner, @anon, @other, @relay, @app, @staff"
	for role := range strings.SplitSeq(roles, ", ") {
		h.admin(`CREATE ROLE ` + role + ` LOGIN PASSWORD 'secret'`)
	}
	t.Cleanup(func() {
		sql := h.named(`DROP OWNED BY @owner CASCADE; DROP OWNED BY ` + roles + `; DROP ROLE ` + roles)
		if _, err := h.db.Pool().Exec(context.WithoutCancel(t.Context()), sql); err != nil {
			t.Error(err)
		}
	})
	h.admin(`GRANT CREATE ON DATABASE ` + h.db.Name() + ` TO @owner; ALTER SCHEMA public OWNER TO @owner`)
	h.exec(defaults + ";" + textOf(repository+"/examples/saas/schema.sql") + `
		CREATE TABLE orders (id int PRIMARY KEY, weir_orders xid8 DEFAULT pg_current_xact_id());
		CREATE TABLE calls (tenant_key text, meter text, value int, at timestamptz);
		TRUNCATE accounts CASCADE;
		INSERT INTO accounts VALUES (1, 'cus_1'), (2, 'cus_2'), (3, 'cus_3');
		ALTER TABLE accounts ENABLE ROW LEVEL SECURITY`)
	file := t.TempDir() + "/weir.yaml"
	must(os.WriteFile(file, nil, 0o600))
	env := append(way(t, h.url("@owner")), "WEIR_CONFIG="+file, "WEIR_LANES_STRIPE_URL=http://127.0.0.1:1")
	h.file = file
	h.owner = newCLI(t, env...)
	return h
}

func (h *hosted) named(text string) string { return strings.ReplaceAll(text, "@", h.db.Name()+"_") }

func (h *hosted) url(role string) string {
	u, err := url.Parse(h.db.URL())
	must(err)
	u.User = url.UserPassword(h.named(role), "secret")
	return u.String()
}

func (h *hosted) admin(sql string) {
	h.t.Helper()
	h.db.Exec(h.t, h.named(sql))
}

// as returns the number of rows that the last statement has read or written.
func (h *hosted) as(role, sql string) (rows int64, err error) {
	err = pgx.BeginFunc(h.t.Context(), h.db.Pool(), func(tx pgx.Tx) error {
		tag, err := tx.Exec(h.t.Context(), h.named("SET LOCAL ROLE "+role+";")+sql)
		rows = tag.RowsAffected()
		return err
	})
	return rows, err
}

func (h *hosted) verbatim(sql string) {
	h.t.Helper()
	if _, err := h.as("@owner", sql); err != nil {
		h.t.Fatalf("%.300s: %v", sql, err)
	}
}

func (h *hosted) exec(sql string) {
	h.t.Helper()
	h.verbatim(h.named(sql))
}

func (h *hosted) weir(line string) string {
	h.t.Helper()
	return h.owner.run(strings.Fields(h.named(line))...).wants(exitOK).stdout
}

// rights lists what a role may read, write and call in the whole database.
func (h *hosted) rights(role string) []string {
	all, err := fetch.Values[string](h.t.Context(), h.db.Pool(), "list rights", `
SELECT p || ' ' || oid::regclass
  FROM pg_class, unnest('{SELECT,INSERT,UPDATE,REFERENCES,DELETE,TRUNCATE,TRIGGER,USAGE}'::text[]) p
 WHERE CASE WHEN p = 'USAGE' THEN relkind = 'S' AND has_sequence_privilege($1::name, oid, p)
            WHEN p IN ('DELETE', 'TRUNCATE', 'TRIGGER') THEN has_table_privilege($1, oid, p)
            ELSE has_any_column_privilege($1, oid, p) END
 UNION ALL
SELECT 'EXECUTE ' || oid::regprocedure FROM pg_proc WHERE oid >= 16384 AND has_function_privilege($1, oid, 'EXECUTE')
 UNION ALL
SELECT p || ' ' || nspname FROM pg_namespace, unnest('{USAGE,CREATE}'::text[]) p
 WHERE nspname !~ '^pg_' AND has_schema_privilege($1, oid, p)`, h.named(role))
	must(err)
	return all
}

// watch returns a check that the unrelated roles have no more rights than now.
func (h *hosted) watch() func(step string) {
	before := map[string][]string{"@anon": h.rights("@anon"), "@other": h.rights("@other")}
	return func(step string) {
		h.t.Helper()
		for role, had := range before {
			gained := slices.DeleteFunc(h.rights(role), func(right string) bool { return slices.Contains(had, right) })
			if len(gained) > 0 {
				h.t.Fatalf("after %s, %s may %q", step, role, gained)
			}
		}
	}
}

func (h *hosted) denied(role string, statements ...string) {
	h.t.Helper()
	for _, sql := range statements {
		if rows, err := h.as(role, sql); rows > 0 || err != nil && !pgerr.Is(err, "42501", "55000") {
			h.t.Errorf("%s: %s reaches %d rows, %v", role, sql, rows, err)
		}
	}
}

// closed checks that the relay copies all payers, that unrelated roles see none, and that nobody writes.
func (h *hosted) closed(view string, want int64) {
	h.t.Helper()
	for _, role := range []string{"@anon", "@app", "@relay"} {
		h.denied(role, `DELETE FROM `+view, `UPDATE `+view+` SET tenant_key = 9`, `INSERT INTO `+view+` VALUES (9)`)
	}
	h.denied("@anon", `SELECT customer FROM `+view)
	h.denied("@app", `SELECT customer FROM `+view)
	relay := relaytest.Open(h.t, h.url("@relay"))
	defer relay.Close()
	mirror := payers.Mirror{DB: relay, View: view, Lanes: []string{"stripe"}}
	if err := mirror.Copy(h.t.Context()); err != nil {
		h.t.Fatal(err)
	}
	if got, err := h.as("@relay", `SELECT FROM weir.customers WHERE customer IS NOT NULL`); got != want {
		h.t.Errorf("the relay knows %d payers (%v), want %d", got, err, want)
	}
}

// fix returns what weir doctor, in the relay's role, prints for exposed views.
func (h *hosted) fix(view string) (sql string) {
	h.t.Helper()
	env := append(way(h.t, h.url("@relay")), "WEIR_USAGE_CUSTOMERS_FROM="+view, "WEIR_REPLICATION_ENABLED=false")
	var findings []doctor.Finding
	newCLI(h.t, env...).run("doctor", "--offline", "--json").json(&findings)
	for _, f := range findings {
		if f.Code == "setup.views" && f.Level == doctor.Fail {
			sql += f.Fix + "\n"
		}
	}
	return sql
}

func (h *hosted) healthy(view string) {
	h.t.Helper()
	if fix := h.fix(view); fix != "" {
		h.t.Errorf("weir doctor fails, and prints %s", fix)
	}
}

// installOld installs the schema of release 0.4.0, which took back what default privileges had given on its objects.
func (h *hosted) installOld() {
	pgtest.UpTo(h.t, h.url("@owner"), 71)
	for _, kind := range []string{"TABLES", "SEQUENCES", "ROUTINES"} {
		h.exec(`REVOKE ALL ON ALL ` + kind + ` IN SCHEMA weir FROM @anon, @app`)
	}
	h.exec(`GRANT USAGE ON SCHEMA weir TO @relay, @staff, @app; GRANT SELECT ON weir.customers TO @relay, @staff;
		GRANT INSERT (tenant_key, subject_ref, mode, mapping_version, payload), SELECT (id) ON weir.outbox TO @app`)
}

const subscribeOrders = `CREATE VIEW weir.subscription_orders AS SELECT id AS key, weir_orders AS xact FROM orders;
	SELECT weir.subscribe('orders')`

// Nothing that creates an object gives an unrelated role a right, whatever the default privileges are.
func TestInstallingGrantsNothing(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for name, c := range map[string]struct {
		defaults string
		script   bool
	}{
		"in public":   {defaults: defaultsInPublic},
		"everywhere":  {defaults: defaultsEverywhere("@anon, @relay")},
		"only tables": {defaults: `ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT, UPDATE ON TABLES TO @anon`},
		"PUBLIC":      {defaults: defaultsEverywhere("PUBLIC")},
		"printed SQL": {defaults: defaultsEverywhere("PUBLIC, @anon"), script: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHosted(t, c.defaults)
			check := h.watch()
			const view = "weir.who_pays"
			if c.script {
				h.verbatim(h.weir("migrate sql"))
				check("migrate sql")
			}
			for _, line := range []string{
				"init --table requests --old-job=no --apply", grantRoles, "migrate up",
				"usage attach public.calls --no-triggers --apply", "test reset", "test billed",
			} {
				h.weir(line)
				check(line)
			}
			h.exec(`ALTER DEFAULT PRIVILEGES IN SCHEMA weir GRANT ALL ON TABLES TO @other`)
			for _, sql := range []string{
				subscribeOrders,
				`SELECT weir.extend_usage()`,
				`SELECT weir.drop_view('source_calls'); SELECT weir.restore_view('source_calls')`,
			} {
				h.exec(sql)
				check(sql)
			}
			h.exec(`DROP FUNCTION weir.trim_usage; DROP VIEW weir.usage_hourly`)
			h.owner.run("migrate", "up").wants(exitOK)
			h.weir(grantRoles)
			check("the repairs")
			h.closed(view, 3)

			h.exec(`GRANT ALL ON ALL TABLES IN SCHEMA public TO @anon, @app, @relay;
				GRANT ALL ON weir.source_calls, weir.subscription_orders TO @relay;
				INSERT INTO calls VALUES ('1', 'calls', 1, now()); INSERT INTO orders VALUES (1)`)
			h.closed(view, 3)
			h.denied("@relay", `DELETE FROM weir.source_calls`, `DELETE FROM weir.subscription_orders`)
			h.healthy(view)
		})
	}
}

// The upgrade takes back what release 0.4.0 has granted, and keeps the user's query.
func TestUpgradeClosesViews(t *testing.T) {
	pgtest.Long(t)
	h := newHosted(t, defaultsEverywhere("@anon, @app"))
	check := h.watch()
	h.installOld()
	h.exec(strings.Replace(openView, ";", " WHERE id < 3 WITH CHECK OPTION;", 1) + subscribeOrders + `;
		SELECT weir.extend_usage(); GRANT ALL ON SCHEMA weir TO @anon;
		GRANT INSERT (payload) ON weir.outbox TO @anon; GRANT EXECUTE ON FUNCTION weir.enqueue TO @anon;
		GRANT SELECT ON weir_customers TO PUBLIC; GRANT UPDATE (customer) ON weir_customers TO @other`)
	h.weir("migrate up")
	check("the upgrade")
	if _, err := h.as("@app", `INSERT INTO weir.outbox (mode) SELECT '' WHERE false`); err != nil {
		t.Errorf("the producer: %v", err)
	}
	h.weir(grantRoles)
	h.closed("public.weir_customers", 2)
	h.exec(`GRANT ALL ON ALL TABLES IN SCHEMA public TO PUBLIC`)
	h.closed("public.weir_customers", 2)
	h.healthy("public.weir_customers")
}

func TestUpgradeKeepsAHarmlessReader(t *testing.T) {
	pgtest.Long(t)
	h := newHosted(t, defaultsInPublic)
	h.installOld()
	h.admin(`ALTER ROLE @other BYPASSRLS`)
	h.exec(openView + `GRANT SELECT ON accounts, weir_customers TO @other`)
	h.verbatim(h.weir("migrate sql --from 71 --single-transaction"))
	h.weir(grantRoles)
	h.closed("public.weir_customers", 3)
	h.healthy("public.weir_customers")
	if rows, err := h.as("@other", `TABLE weir_customers`); rows != 3 {
		t.Errorf("got %d rows, %v", rows, err)
	}
}

func TestUpgradeLeavesAnotherOwnersViewToDoctor(t *testing.T) {
	pgtest.Long(t)
	h := newHosted(t, "")
	h.installOld()
	h.admin(openView + `GRANT ALL ON weir_customers TO PUBLIC`)
	h.weir("migrate up")
	h.weir(grantRoles)
	h.admin(h.fix("public.weir_customers"))
	h.closed("public.weir_customers", 3)
}

// weir doctor fails for a user's own view if it gives a role more than its tables do, and its fix ends that.
func TestDoctorFindsExposedViews(t *testing.T) {
	pgtest.Long(t)
	h := newHosted(t, "")
	h.weir("migrate up")
	h.weir(grantRoles)
	const view = `public."Payers"`
	create := func(sql string) {
		t.Log(sql)
		h.admin(`DROP VIEW IF EXISTS inside CASCADE; REVOKE ALL ON accounts FROM @anon`)
		h.exec(strings.Replace(openView, "weir_customers", "inside", 1) +
			`CREATE VIEW "Payers" AS TABLE inside; GRANT SELECT ON "Payers" TO @relay`)
		h.admin(sql)
	}
	for _, exposed := range []string{
		`GRANT ALL ON accounts, "Payers" TO @anon`,
		`GRANT SELECT (customer) ON "Payers" TO @anon`,
		`GRANT DELETE ON "Payers" TO @relay`,
		`REVOKE ALL ON "Payers" FROM @relay; GRANT SELECT ON "Payers" TO PUBLIC`,
		`GRANT SELECT ON "Payers" TO @staff WITH GRANT OPTION; SET LOCAL ROLE @staff; GRANT SELECT ON "Payers" TO @app`,
		`CREATE OR REPLACE VIEW "Payers" AS TABLE inside
		 UNION SELECT * FROM inside WHERE has_table_privilege('weir.customers', 'SELECT');
		 GRANT SELECT ON "Payers" TO @anon`,
	} {
		create(exposed)
		h.verbatim(h.fix(view))
		h.closed(view, 3)
		h.healthy(view)
	}
	for _, harmless := range []string{
		`ALTER VIEW "Payers" SET (security_invoker); GRANT ALL ON "Payers" TO @anon`,
		`ALTER ROLE @other BYPASSRLS; GRANT ALL ON accounts, "Payers" TO @other, CURRENT_USER`,
		`CREATE POLICY everything ON accounts FOR SELECT USING (true); GRANT SELECT ON accounts, "Payers" TO @anon`,
		`ALTER TABLE accounts DISABLE ROW LEVEL SECURITY; GRANT ALL ON accounts, "Payers" TO @anon`,
	} {
		create(harmless)
		h.healthy(view)
	}
	h.healthy("public.accounts")
}
