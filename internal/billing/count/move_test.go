package count

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/aged"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// fleet is the databases a, b and so on, which bill to one account.
type fleet struct {
	t      *testing.T
	dbs    map[string]*pgtest.DB
	all    []databases.Listed
	copied time.Time
}

func newFleet(t *testing.T, labels ...string) *fleet {
	f := &fleet{t: t, dbs: map[string]*pgtest.DB{}}
	for _, label := range labels {
		db := pgtest.Migrated(t)
		db.Exec(t, everyAggregate)
		f.dbs[label] = db
		f.all = append(f.all, databases.Listed{Label: label, DB: pgtest.Open(t, db.URL(), machine.SessionParameters())})
	}
	return f
}

func (f *fleet) get(label string) databases.Listed {
	return f.all[slices.IndexFunc(f.all, func(d databases.Listed) bool { return d.Label == label })]
}

func (f *fleet) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// emit counts, and has each window emit that isn't held. A held one must be woken by whatever releases it.
func (f *fleet) emit(label, as string) {
	sources, err := store.ReadSources(f.t.Context(), f.get(label).DB)
	f.must(err)
	for _, source := range sources[:len(sources)-1] {
		cutAll(f.t, &pass.Cutter{DB: f.get(label).DB, Label: as, Source: source})
	}
	c := &pass.Cutter{DB: f.get(label).DB, Label: as}
	cutAll(f.t, c)
	f.dbs[label].Exec(f.t, `UPDATE weir.windows SET next_at = now() WHERE next_at > now() AND held IS NULL`)
	cutAll(f.t, c)
}

// bill is what a provider bills that keeps the first item of each identity, followed by why windows are held.
func (f *fleet) bill() string {
	var items, held []string
	for _, d := range f.all {
		db := f.dbs[d.Label].Pool()
		items = append(items, text(f.t, db, `SELECT coalesce(json_agg(json_build_object('identity', identifier, 'payload', payload, 'at', inserted_at)), '[]')::text FROM weir.items`))
		if why := text(f.t, db, `SELECT coalesce(string_agg(DISTINCT held, ' '), '') FROM weir.windows`); why != "" {
			held = append(held, " | "+d.Label+" "+why)
		}
		audits, err := report.ReadAudit(f.t.Context(), db)
		if f.must(err); slices.ContainsFunc(audits, report.Audit.Drift) {
			f.t.Errorf("audit of %s: %+v", d.Label, audits)
		}
	}
	const sent = `(SELECT DISTINCT ON (identity) payload, '' AS state FROM unnest($1::text[]) db, json_to_recordset(db::json) AS i (identity text, payload jsonb, at timestamptz) ORDER BY identity, at) i`
	return text(f.t, f.dbs["a"].Pool(), strings.Replace(billSQL, "weir.items", sent, 1), items) + strings.Join(held, "")
}

func (f *fleet) plan(from, to string) (*databases.Handover, error) {
	return databases.Move{Tenant: "t", From: f.get(from), To: f.get(to), All: f.all}.Plan(f.t.Context())
}

// copy gives a database the rows that another has, or had: like a clone, or a standby that is behind.
func (f *fleet) copy(from, to string) {
	tables := []string{"usage", "cursors", "windows", "seen", "tenants", "edges", "customers", "usage_partitions", "outbox", "deliveries",
		"packs", "packed_ids", "packed_identities"}
	commit(f.t, f.dbs[to], func(tx pgx.Tx) error {
		_, err := tx.Exec(f.t.Context(), `SET LOCAL session_replication_role = replica; TRUNCATE weir.`+strings.Join(tables, ", weir."))
		for _, table := range tables {
			f.must(err)
			db := f.dbs[from].Pool()
			columns := text(f.t, db, `SELECT string_agg(quote_ident(attname), ', ') FROM pg_attribute WHERE attrelid = $1::text::regclass AND attnum > 0 AND NOT attisdropped AND attgenerated = ''`, "weir."+table)
			rows := text(f.t, db, `SELECT coalesce(jsonb_agg(to_jsonb(r) || jsonb_build_object('written_at', $1::text)), '[]')::text FROM weir.`+table+` r`, "now")
			_, err = tx.Exec(f.t.Context(), fmt.Sprintf(`INSERT INTO weir.%s (%s) OVERRIDING SYSTEM VALUE SELECT %[2]s FROM jsonb_populate_recordset(NULL::weir.%[1]s, $1::text::jsonb)`, table, columns), rows)
		}
		return err
	})
	f.dbs[to].Exec(f.t, `SELECT setval(pg_get_serial_sequence('weir.outbox', 'id'), 1000 + (SELECT count(*) FROM weir.outbox))`)
	f.must(f.dbs[to].Pool().QueryRow(f.t.Context(), `SELECT now()`).Scan(&f.copied))
}

// play runs steps. "= BILL" lets all databases count, be checked and emit; "? BILL" does so without a check.
func (f *fleet) play(steps ...string) {
	f.t.Helper()
	ctx := f.t.Context()
	for i, step := range steps {
		switch w := strings.Fields(step); w[0] {
		case "=", "?":
			if w[0] == "=" {
				for _, d := range f.all {
					f.emit(d.Label, d.Label)
				}
				f.must(databases.Check(ctx, f.all, time.Minute))
			}
			for _, d := range f.all {
				f.emit(d.Label, d.Label)
			}
			if got := strings.Fields(w[0] + " " + f.bill()); !slices.Equal(got, w) {
				f.t.Fatalf("step %d:\nwant %s\ngot  %s", i, step, strings.Join(got, " "))
			}
		case "count":
			cutAll(f.t, &pass.Cutter{DB: f.get(w[1]).DB, Label: w[1]})
		case "recount":
			f.must(divide.Recount(ctx, f.get(w[1]).DB))
		case "periods": // the bill by periods that begin on the 15th
			var items []string
			for _, db := range f.dbs {
				items = append(items, text(f.t, db.Pool(), `SELECT coalesce(json_agg(payload), '[]')::text FROM weir.outbox`))
			}
			if got := text(f.t, f.dbs["a"].Pool(), `
SELECT 'periods ' || string_agg(concat_ws(' ', meter, begins, value), ', ' ORDER BY meter, begins)
  FROM (SELECT meter, to_char(timestamp - interval '14 days', 'MM-15') AS begins, sum(value) AS value
          FROM unnest($1::text[]) db, json_to_recordset(db::json) AS i (meter text, value numeric, timestamp timestamp)
         GROUP BY 1, 2) lines`, items); got != step {
				f.t.Fatalf("step %d:\nwant %s\ngot  %s", i, step, got)
			}
		case "pack":
			aged.Finish(f.t, f.dbs[w[1]].Pool())
			if aged.Pack(f.t, f.get(w[1]).DB) == 0 {
				f.t.Fatalf("step %d: nothing was packed", i)
			}
		case "alone": // a relay without the list
			f.emit(w[1], "")
		case "move", "leave":
			h, err := f.plan(w[1], w[2])
			f.must(err)
			f.must(pgx.BeginTxFunc(ctx, h.From.DB, pgx.TxOptions{}, func(tx pgx.Tx) error { return h.Leave(ctx, tx) }))
			if w[0] == "move" {
				f.must(h.Carry(ctx))
			}
		case "refuse":
			if _, err := f.plan(w[1], w[2]); err == nil || !strings.Contains(err.Error(), strings.Join(w[3:], " ")) {
				f.t.Fatalf("step %d: want a refusal, got %v", i, err)
			}
		case "save": // into a database that isn't listed
			f.dbs["standby"] = pgtest.Migrated(f.t)
			f.copy(w[1], "standby")
		case "copy":
			f.copy(w[1], w[2])
		case "shard", "separate":
			r := &databases.Rename{Database: f.get(w[1]), All: f.all}
			if w[0] == "shard" {
				r.CopiedAt = f.copied
			}
			_, err := r.Plan(ctx)
			f.must(err)
			f.must(r.Prepare(ctx))
			commit(f.t, f.dbs[w[1]], func(tx pgx.Tx) error { return r.Do(ctx, tx) })
		default:
			if _, rest, _ := strings.Cut(step, " "); len(w[1]) == 1 {
				insert(f.t, f.dbs[w[0]], rest)
			} else {
				f.dbs[w[0]].Exec(f.t, rest)
			}
		}
	}
}

// uses returns rows of every aggregate on a day of March.
func uses(db string, day, value int, keys ...string) string {
	at := fmt.Sprintf("2026-03-%02dT12:10:00Z", day)
	rows := fmt.Sprintf("%s t sum %d %s\nt max %[2]d %[3]s\nt last %[2]d %[3]s", db, value, at)
	for _, key := range keys {
		rows += "\nt unique 1 " + at + " {} " + key
	}
	return rows
}

const attachFacts = `
CREATE VIEW weir.source_facts AS SELECT text 't' AS tenant_key, text 'sum' AS meter, value, at, jsonb '{}' AS dimensions, NULL::text AS key, xact FROM facts;
SELECT weir.attach_usage('facts')`

// march is a bill of March.
func march(last, max, sum, unique int) string {
	return fmt.Sprintf("= t last 03 %d, t max 03 %d, t sum 03 %d, t unique 03 %d", last, max, sum, unique)
}

// Wherever a tenant's rows arrive, and whenever it is moved, its usage is billed exactly or held.
func TestTenantsMove(t *testing.T) {
	pgtest.Long(t)
	begun := []string{uses("a", 10, 80, "x", "y"), march(80, 80, 80, 2)}
	then := func(steps ...string) []string { return slices.Concat(begun, steps) }
	for name, steps := range map[string][]string{
		"a new tenant waits for the check, a known one doesn't": {uses("a", 10, 80, "x"), "? t sum 03 80 | a tenant_unchecked", march(80, 80, 80, 1),
			uses("a", 11, 90, "y"), "?" + march(90, 90, 170, 2)[1:]},
		"before its writes": then("move a b", march(80, 80, 80, 2), uses("b", 10, 40, "y", "z"), uses("b", 11, 50), "?"+march(50, 80, 170, 3)[1:],
			uses("a", 12, 95, "z", "w"), march(50, 80, 265, 3)+" | a tenant_moved", "move a b", march(95, 95, 265, 4), "move a b", march(95, 95, 265, 4)),
		"after its writes":                 then(uses("b", 11, 90, "y", "z"), march(80, 80, 170, 2)+" | a tenant_shared | b tenant_shared", "move a b", march(90, 90, 170, 3)),
		"with usage that isn't billed yet": then(uses("a", 11, 85, "z"), "count a", "move a b", march(85, 85, 165, 3)),
		"killed after it has left": then(uses("a", 11, 85, "z"), "count a", "leave a b", uses("b", 12, 70, "w"),
			march(80, 80, 235, 2)+" | a tenant_moved | b tenant_shared", "move a b", march(70, 85, 235, 4)),
		"back and on": then("move a b", uses("b", 11, 90, "z"), march(90, 90, 170, 3), "move b a", uses("a", 12, 100, "z", "w"), march(100, 100, 270, 4),
			"move a b", "move b c", uses("c", 13, 5, "x", "v"), march(5, 100, 275, 5), uses("a", 9, 110, "u"), "count a", "leave a b", "move a b", march(5, 110, 385, 6)),
		"the new database loses the move": then(uses("a", 11, 85, "z"), "count a", "save b", "move a b", "copy standby b",
			march(80, 80, 165, 2)+" | a tenant_moved", "move a b", march(85, 85, 165, 3)),
		"the old database loses the move": then("save a", "move a b", uses("b", 11, 90, "z"), march(90, 90, 170, 3), "copy standby a",
			march(90, 90, 170, 3)+" | a tenant_shared | b tenant_shared", "move a b", march(90, 90, 170, 3)),
		"both have billed before they were listed": {uses("a", 10, 80, "x", "y"), "alone a", uses("b", 11, 40, "y"), "alone b", march(40, 120, 120, 3),
			"move a b", "b UPDATE weir.windows SET next_at = now()", march(40, 80, 120, 2)},
		"edges, customer and the past period": {"a INSERT INTO weir.edges VALUES ('t', '2026-02-15Z'), ('t', '2026-03-15Z'); INSERT INTO weir.customers VALUES ('t', 'stripe', 'A')",
			"a t max 10 2026-03-10T12:00:00Z", "= A max 03 10", "b t max 7 2026-03-20T12:00:00Z", "count b", "move a b", "= A max 03 17",
			"b t max 12 2026-02-20T12:00:00Z", "= A max 02 2, A max 03 17"},
		"a period that was learnt late credits what was sent in it": {"a t max 20 2026-03-10T12:00:00Z", "= t max 03 20", "a t max 26 2026-03-20T12:00:00Z", "= t max 03 26",
			`a INSERT INTO weir.edges VALUES ('t', '2026-03-15Z', 'period', '{max}', '{"max": "t"}', true)`, "move a b", "b t max 25 2026-03-21T12:00:00Z", "= t max 03 45"},
		"an attached table in a clone": {"a CREATE TABLE facts (value numeric, at timestamptz, xact xid8 DEFAULT pg_current_xact_id()); " + attachFacts,
			"b CREATE TABLE facts (value numeric, at timestamptz, xact xid8 DEFAULT pg_current_xact_id()); " + attachFacts,
			"a INSERT INTO facts VALUES (80, '2026-03-10Z')", "= t sum 03 80", "copy a b", "b INSERT INTO facts VALUES (40, now())", "shard b", inMarchAndNow()},
		"another customer": {"a INSERT INTO weir.customers VALUES ('t', 'stripe', 'A')", "b INSERT INTO weir.customers VALUES ('t', 'stripe', 'B')", "refuse a b is A in a, but B in b"},
		"a customer that was deleted meanwhile": {"a INSERT INTO weir.customers VALUES ('t', 'stripe', 'A')", "move a b", "b DELETE FROM weir.customers",
			"refuse b a is A in a, but the tenant has no customer in b", "a DELETE FROM weir.customers", "move b a"},
		"an unknown tenant": {"refuse a b nothing to move", "a t sum 1 2026-03-10T12:10:00Z", "move a b"},
		"series whose windows overlap": {"a INSERT INTO weir.edges VALUES ('t', '2026-03-10T12:10Z')",
			`a INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions) VALUES ('t', 'last', 4, '2026-03-10T12:20Z', '{"r":"eu"}')`, "count a",
			`b INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions) VALUES ('t', 'last', 7, '2026-03-10T12:30Z', '{"r":"us"}')`, "count b",
			"move a b", "= t last 03 11"},
		"levels whose windows overlap": {"a INSERT INTO weir.edges VALUES ('t', '2026-03-10T12:10Z')", "a t last 4 2026-03-10T12:20:00Z", "= t last 03 4",
			"b t last 7 2026-03-10T12:30:00Z", "count b", "move a b", "= t last 03 7", "b t last 4 2026-03-10T12:40:00Z", "= t last 03 4"},
		"levels of several series": {`a t last 500 2026-03-10T12:10:00Z {"r":"eu"}`, "= t last 03 500", "move a b", `b t last 3 2026-03-10T12:10:00Z {"r":"us"}`, "= t last 03 503",
			`b t last 4 2026-04-10T12:10:00Z {"r":"us"}`, "= t last 03 503, t last 04 504"},
		"a clone": then(uses("a", 11, 85, "z"), "copy a b", uses("b", 10, 7, "w"), "?"+march(85, 85, 165, 3)[1:]+" | b name_unchecked",
			uses("a", 12, 1), "count a", "refuse a b same name", "shard b", march(85, 85, 173, 3)+" | a tenant_shared | b tenant_shared", "move b a", march(1, 85, 173, 4)),
		"two old databases": {"a UPDATE weir.cursors SET database_name = ''", "b UPDATE weir.cursors SET database_name = ''",
			"a t sum 80 2026-03-10T12:10:00Z", "alone a", "b t sum 40 2026-03-10T12:10:00Z", "alone b",
			"a t sum 1 2026-03-10T12:10:00Z", "b t sum 2 2026-03-10T12:10:00Z\nt sum 4 2026-03-11T12:10:00Z", "a t sum 8 2026-03-11T12:10:00Z",
			"= t sum 03 80 | a same_name | b same_name", "separate b", "= t sum 03 95"},
	} {
		t.Run(name, func(t *testing.T) {
			labels := []string{"a", "b"}
			if name == "back and on" {
				labels = append(labels, "c")
			}
			newFleet(t, labels...).play(steps...)
		})
	}
}

// A tenant that comes back has the edges as they were changed while it was away, in either database.
func TestEdgesFollowAMoveBack(t *testing.T) {
	f := newFleet(t, "a", "b")
	f.play("a INSERT INTO weir.edges VALUES ('t', '2026-01-01Z'), ('t', '2026-02-01Z'), ('t', '2150-03-01Z'), ('t', '2150-04-01Z')", "move a b",
		"b DELETE FROM weir.edges WHERE at IN ('2026-02-01Z', '2150-03-01Z'); UPDATE weir.edges SET at = '2150-05-01Z' WHERE at = '2150-04-01Z'",
		"a INSERT INTO weir.edges VALUES ('t', '2026-06-01Z'), ('t', '2150-07-01Z')", "move b a")
	const want = "2026-01 2026-06 2150-05 2150-07"
	for label, db := range f.dbs {
		if got := text(t, db.Pool(), `SELECT string_agg(to_char(at AT TIME ZONE 'UTC', 'YYYY-MM'), ' ' ORDER BY at) FROM weir.edges`); got != want {
			t.Errorf("%s: want %s, got %s", label, want, got)
		}
	}
}

// Only the database that has the tenant repeats its level, and an event that is sent again after a move counts once.
func TestMoveCarriesLevelsAndEventIDs(t *testing.T) {
	pgtest.LongCore(t)
	f := newFleet(t, "a", "b", "c")
	const events = `SELECT concat_ws(' ', weir.record_usage('t', 'sum', 1.50, 'e1', '2026-03-10Z', '{"r": "x"}'), weir.record_usage('t', 'sum', 0, 'e2'), weir.record_usage('u', 'sum', 0, 'e3'))`
	text(t, f.dbs["a"].Pool(), events)
	f.play("a t last 5 2026-03-10T12:10:00Z", "= t last 03 5, t sum 03 1.5", "move a b")
	if got := text(t, f.dbs["b"].Pool(), events); got != "f f t" {
		t.Errorf("want only the other tenant's event to be new, got %s", got)
	}
	for label, want := range map[string]string{"a": "0", "b": "1"} {
		f.must(RepeatLevels(t.Context(), f.dbs[label].Pool(), "last"))
		if got := text(t, f.dbs[label].Pool(), `SELECT count(*)::text FROM weir.windows WHERE dimensions = '{"": ""}'`); got != want {
			t.Errorf("%s repeats %s levels, want %s", label, got, want)
		}
	}
	f.play("a ALTER TABLE weir.tenants RENAME TO gone", "refuse b c database a", "a ALTER TABLE weir.gone RENAME TO tenants", "move b c")
	if got := text(t, f.dbs["c"].Pool(), events); got != "f f t" {
		t.Errorf("after a second move, want only the other tenant's event to be new, got %s", got)
	}
}

// While a database can't be read, a new tenant waits, since it may be there. Sums don't.
func TestCheckWithADatabaseDown(t *testing.T) {
	f := newFleet(t, "a", "b")
	f.play(uses("a", 10, 80, "x"), "count a")
	f.dbs["b"].Exec(t, `ALTER TABLE weir.tenants RENAME TO gone`)
	if err := databases.Check(t.Context(), f.all, time.Minute); err == nil || !strings.Contains(err.Error(), "database b: ") {
		t.Errorf("want b's error, got %v", err)
	}
	f.dbs["b"].Exec(t, `ALTER TABLE weir.gone RENAME TO tenants`)
	f.play("? t sum 03 80 | a tenant_unchecked", march(80, 80, 80, 1))
}

// A failover that loses the first cut gives the same name again, though more usage has come. Clones of an unused
// database differ.
func TestNameFollowsFromFirstUsage(t *testing.T) {
	f := newFleet(t, "a", "b")
	name := func(label string) string {
		return text(t, f.dbs[label].Pool(), `SELECT coalesce(database_name, 'none') FROM weir.cursors WHERE source = 'usage'`)
	}
	const row = " t sum 80 2026-03-10T12:10:00Z"
	if f.play("count a"); name("a") != "none" {
		t.Errorf("an unused database has the name %s", name("a"))
	}
	f.play("a"+row, "save a", "b"+row, "= t sum 03 160")
	first := name("a")
	if f.play("copy standby a", "a"+row, "count a"); name("a") != first || name("b") == first || len(first) != 16 {
		t.Errorf("a had the name %s, and has %s; b has %s", first, name("a"), name("b"))
	}
}

// A move and a check need no more than the documented roles.
func TestRolesMayMove(t *testing.T) {
	pgtest.LongCore(t)
	f := newFleet(t, "a", "b")
	role := f.dbs["a"].Name() + "_mover"
	f.dbs["a"].Exec(t, `CREATE ROLE `+role)
	t.Cleanup(func() {
		for _, sql := range [][2]string{{"a", `DROP OWNED BY `}, {"b", `DROP OWNED BY `}, {"a", `DROP ROLE `}} {
			_, err := f.dbs[sql[0]].Pool().Exec(context.Background(), sql[1]+role)
			f.must(err)
		}
	})
	grants, err := os.ReadFile("../../../migrations/grants.txt")
	f.must(err)
	for i, d := range f.all {
		for _, grant := range regexp.MustCompile(`(?m)^(GRANT [^;]*? TO )weir_(?:relay|operator);`).FindAllStringSubmatch(string(grants), -1) {
			f.dbs[d.Label].Exec(t, grant[1]+role)
		}
		f.all[i].DB = pgtest.Open(t, f.dbs[d.Label].URL(), map[string]string{"role": role})
	}
	f.play("a INSERT INTO weir.edges VALUES ('t', '2026-03-01Z'); INSERT INTO weir.customers VALUES ('t', 'stripe', 't'); SELECT weir.record_usage('t', 'sum', 0, 'e')",
		uses("a", 10, 80, "x"), march(80, 80, 80, 1), "move a b", uses("b", 11, 90, "y"), march(90, 90, 170, 2), "move b a",
		"b REVOKE INSERT ON weir.usage_events FROM "+role, "refuse a b both weir_relay and weir_operator")
	for _, db := range f.dbs {
		db.Exec(t, `UPDATE weir.cursors SET database_name = 'same'`)
	}
	if _, err := (&databases.Rename{Database: f.get("b"), All: f.all, CopiedAt: time.Now()}).Plan(t.Context()); err == nil || !strings.Contains(err.Error(), "owns weir's schema") {
		t.Errorf("want a clone to need the owner, got %v", err)
	}
}

// inMarchAndNow returns the step that expects a sum of 80 in March, and one of 40 in the present month.
func inMarchAndNow() string {
	month := time.Now().UTC().Format("01")
	if month == "03" {
		return "= t sum 03 120"
	}
	lines := []string{"t sum 03 80", "t sum " + month + " 40"}
	slices.Sort(lines)
	return "= " + strings.Join(lines, ", ")
}
