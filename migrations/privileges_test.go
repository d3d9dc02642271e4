package migrations_test

import (
	"context"
	"flag"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
)

var update = flag.Bool("update", false, "rewrite privileges.txt")

// documented are the roles of docs/operate/roles.md.
var documented = []string{"weir_relay", "weir_stream", "weir_reader", "weir_consumer", "weir_operator", "app"}

// asDocumented creates the roles of docs/operate/roles.md and gives them their grants. Only the names are the
// server's. It returns the name of each role.
func asDocumented(t *testing.T, db *pgtest.DB) map[string]string {
	t.Helper()
	page, err := os.ReadFile("../docs/operate/roles.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "## Privileges")
	_, section, _ = strings.Cut(section, "```sql\n")
	statements, _, found := strings.Cut(section, "```")
	if !found {
		t.Fatal("docs/operate/roles.md has no SQL under Privileges")
	}
	statements = strings.ReplaceAll(statements, "PASSWORD '…'", "PASSWORD 'secret'") +
		strings.ReplaceAll(migrations.Roles{Producer: "app"}.SQL(), `"`, "")
	names := map[string]string{}
	for _, role := range documented {
		names[role] = db.Name() + "_" + role
		statements = regexp.MustCompile(`\b(ROLE|TO) `+role+`\b`).ReplaceAllString(statements, "$1 "+names[role])
		t.Cleanup(func() {
			_, err := db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP OWNED BY `+names[role]+`; DROP ROLE `+names[role])
			if err != nil {
				t.Error(err)
			}
		})
	}
	db.Exec(t, statements)
	return names
}

// as is what Postgres says when role runs statements, which are undone.
func as(t *testing.T, db *pgtest.DB, role, statements string) *pgconn.PgError {
	t.Helper()
	return refusal(t, db, `SET LOCAL SESSION AUTHORIZATION `+role+`;`+statements)
}

// Every object of the schema, and who may do what with it: a new one has to be put into the list, and so thought of.
// Some functions run with the owner's rights, so no privilege may appear unnoticed.
func TestPrivilegesAreListed(t *testing.T) {
	const golden = "privileges.txt"
	db := pgtest.Migrated(t)
	roles := asDocumented(t, db)
	all, err := migrations.Privileges(t.Context(), db.Pool())
	if err != nil {
		t.Fatal(err)
	}
	var lines strings.Builder
	last := ""
	for _, p := range all {
		if p.Object != last {
			fmt.Fprintf(&lines, "\n%s:", p.Object)
		}
		if last = p.Object; p.Role != "" {
			fmt.Fprintf(&lines, " %s=%s", strings.TrimPrefix(p.Role, db.Name()+"_"), strings.Join(p.May, "+"))
		}
	}
	got := strings.TrimPrefix(lines.String(), "\n") + "\n"
	if *update {
		if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s isn't what the schema and docs/operate/roles.md give %v: look at the difference, then run this test with -update.\n%s", golden, roles, got)
	}
}

// A trigger function that runs as its owner would run there on a table of anybody's making.
func TestNobodyTakesTheSchemasFunctions(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	roles := asDocumented(t, db)
	stranger := role(t, db, `GRANT USAGE ON SCHEMA weir TO %s`)
	functions := one[[]string](t, db, `
SELECT array_agg(proname::text) FROM pg_proc WHERE pronamespace = 'weir'::regnamespace AND prorettype = 'trigger'::regtype`)
	if len(functions) < 5 {
		t.Fatalf("want the trigger functions, got %q", functions)
	}
	for _, function := range functions {
		for _, name := range append([]string{stranger}, roles["weir_relay"], roles["weir_stream"], roles["weir_reader"], roles["app"]) {
			for _, table := range []string{"mine", "weir.outbox", "weir.deliveries"} {
				pg := as(t, db, name, `CREATE TEMP TABLE mine (id bigint); CREATE TRIGGER mine AFTER INSERT ON `+table+
					` REFERENCING NEW TABLE AS inserted FOR EACH STATEMENT EXECUTE FUNCTION weir.`+function+`()`)
				if pg == nil || pg.Code != "42501" {
					t.Errorf("%s makes weir.%s a trigger of %s: %v", name, function, table, pg)
				}
			}
		}
		// Who may is the owner alone; the function minds its table all the same where it runs with more than the
		// caller's rights.
		definer := one[bool](t, db, `SELECT prosecdef FROM pg_proc WHERE oid = ('weir.' || $1)::regproc`, function)
		if pg := refusal(t, db, `CREATE TEMP TABLE mine (id bigint); CREATE TRIGGER mine AFTER INSERT ON mine
			REFERENCING NEW TABLE AS inserted FOR EACH STATEMENT EXECUTE FUNCTION weir.`+function+`(); INSERT INTO mine VALUES (1)`); definer && (pg == nil || pg.Code != "42501") {
			t.Errorf("weir.%s works on another table: %v", function, pg)
		}
	}
	open := one[[]string](t, db, `
SELECT coalesce(array_agg(proname::text), '{}') FROM pg_proc
 WHERE pronamespace = 'weir'::regnamespace
   AND (prosecdef AND NOT 'search_path=pg_catalog, pg_temp' = ANY (coalesce(proconfig, '{}')) OR has_function_privilege($1::regrole, oid, 'EXECUTE'))`, stranger)
	if len(open) != 0 {
		t.Errorf("PUBLIC may execute %q, or they run as the owner with the caller's search_path", open)
	}
}

// What each role of docs/operate/roles.md can do, and what it can't.
func TestDocumentedRoles(t *testing.T) {
	db := pgtest.Migrated(t)
	roles := asDocumented(t, db)
	const columns = `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES `
	db.Exec(t, columns+`('t', 'there', 'test', '1', '{}')`)
	const (
		enqueue  = `SELECT weir.enqueue('t', 'new', 'test', '1', '{}', exporter => 'events')`
		claims   = `UPDATE weir.deliveries SET state = 'leased', from_state = state, lease_owner = 'w', lease_expires_at = now(), lease_token = lease_token + 1`
		retains  = `WITH d AS (DELETE FROM weir.deliveries) DELETE FROM weir.outbox`
		looks    = `SELECT payload FROM weir.items; SELECT count(*) FROM weir.checkpoints; SELECT count(*) FROM weir.operations`
		notes    = `INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason) VALUES ('a', 'requeue', 1, 'q', 'p', 'r')`
		forges   = `INSERT INTO weir.deliveries (id, exporter, state) VALUES (7, 'stripe', 'pending')`
		changes  = `UPDATE weir.outbox SET payload = '{}'`
		ddl      = `ALTER TABLE weir.outbox DISABLE TRIGGER write_delivery`
		creates  = `CREATE FUNCTION weir.mine() RETURNS int LANGUAGE sql AS 'SELECT 1'`
		disables = `SET session_replication_role = replica`
		once     = `SELECT weir.record_usage('t', 'm', 1, 'an id')`
		claimsID = `INSERT INTO weir.usage_events (source, event_id, content, at) VALUES ('', 'an id', 1, now())`
		forgets  = `UPDATE weir.usage_memory SET since = now(); DELETE FROM weir.usage_events`
		happens  = `INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key) VALUES ('t', 'm', 1, now(), '{}', 'k')`
		backdate = `INSERT INTO weir.usage (tenant_key, meter, xact) VALUES ('t', 'm', '3')`
		rewrites = `UPDATE weir.usage SET value = 0`
		handles  = `INSERT INTO weir.inbox (consumer, message_id) VALUES ('c', 'm') ON CONFLICT DO NOTHING`
		ages     = `INSERT INTO weir.inbox (consumer, message_id, received_at) VALUES ('c', 'm', '2000-01-01')`
		prunes   = `DELETE FROM weir.inbox`
		peeks    = `SELECT value FROM weir.usage; SELECT total FROM weir.windows`
	)

	all := []string{columns + `('t', 'new', 'test', '1', '{}') ON CONFLICT DO NOTHING`, enqueue, claims, retains, looks, notes, forges, changes, ddl, creates, disables,
		once, claimsID, forgets, happens, backdate, rewrites, peeks, handles, ages, prunes}
	may := map[string][]string{
		"weir_relay":    {all[0], claims, retains, looks, notes, forgets, peeks, handles, ages, prunes},
		"weir_operator": {all[0], enqueue, claims, looks, notes, peeks, claimsID}, // a tenant moves with the ids of its events
		"weir_consumer": {handles},
		"weir_stream":   nil,
		"weir_reader":   {looks, peeks},
		"app":           {all[0], enqueue, once, happens},
	}
	for _, name := range documented {
		t.Run(name, func(t *testing.T) {
			allowed := map[string]bool{}
			for _, statement := range may[name] {
				allowed[statement] = true
			}
			for _, statement := range all {
				pg := as(t, db, roles[name], statement)
				if allowed[statement] && pg != nil || !allowed[statement] && (pg == nil || pg.Code != "42501") {
					t.Errorf("allowed %v, got %v:\n%s", allowed[statement], pg, statement)
				}
			}
		})
	}
	t.Run("the relay's role does what relays do", func(t *testing.T) {
		tx, err := db.Pool().Begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer tx.Rollback(t.Context())
		if _, err := tx.Exec(t.Context(), `SET LOCAL SESSION AUTHORIZATION `+roles["weir_relay"]); err != nil {
			t.Fatal(err)
		}
		store := machine.NewStore(tx, machine.DefaultPolicy())
		items, err := store.Sweep(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "w"}, 0, 10)
		if err != nil || len(items) != 1 {
			t.Fatalf("sweep: %v, %v", items, err)
		}
		if _, err := (purge.Store{DB: tx}).Remove(t.Context(), purge.Retention{}, 0, 10); err != nil {
			t.Error(err)
		}
		if _, _, err := audit.Compare(t.Context(), tx, 0, 10); err != nil {
			t.Error(err)
		}
		if _, _, err := audit.Mend(t.Context(), tx, []int64{1}); err != nil {
			t.Error(err)
		}
	})
	t.Run("the relay's role counts usage", func(t *testing.T) {
		db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace, every) VALUES ('m', 'sum', 'test', '0', '1 day'), ('u', 'unique', 'test', '0', '1 minute')`)
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, at, key) SELECT 't', m, '2026-03-01', 'k' FROM unnest('{m,u,stray}'::text[]) m`)
		c := pass.Cutter{DB: acting{db.Pool(), roles["weir_relay"]}}
		if done, err := c.Cut(t.Context()); err != nil || done.Rows != 3 || done.Items != 2 {
			t.Errorf("got %+v, %v", done, err)
		}
		if pg := as(t, db, roles["weir_relay"], `SELECT weir.extend_usage()`); pg != nil {
			t.Error(pg)
		}
	})
	t.Run("only relays write items of windows", func(t *testing.T) {
		const window = `INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload) VALUES ('t', 'window', 'r', 'test', '1', '{}')`
		if pg := as(t, db, roles["app"], window); pg == nil || pg.ConstraintName != "outbox_subject_kind_window_is_only_for_relays" {
			t.Errorf("a producer takes the identity of a window: %v", pg)
		}
		if pg := as(t, db, roles["weir_relay"], window); pg != nil {
			t.Errorf("a relay can't: %v", pg)
		}
	})
	t.Run("only the stream's role streams", func(t *testing.T) {
		for _, name := range documented {
			u, err := url.Parse(db.URL())
			if err != nil {
				t.Fatal(err)
			}
			u.User = url.UserPassword(roles[name], "secret")
			q := u.Query()
			q.Set("replication", "database")
			u.RawQuery = q.Encode()
			conn, err := pgconn.Connect(t.Context(), u.String())
			if err == nil {
				_, err = conn.Exec(t.Context(), `CREATE_REPLICATION_SLOT `+db.Name()+` TEMPORARY LOGICAL pgoutput`).ReadAll()
				conn.Close(t.Context())
			}
			if (err == nil) != (name == "weir_stream") {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// acting is a pool whose transactions run as a role.
type acting struct {
	*pgxpool.Pool
	role string
}

func (a acting) BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error) {
	tx, err := a.Pool.BeginTx(ctx, options)
	if err != nil {
		return nil, err
	}
	_, err = tx.Exec(ctx, `SET LOCAL SESSION AUTHORIZATION `+a.role)
	return tx, err
}

// Who could insert every column before keeps those that are a producer's.
func TestProducersKeepTheirGrants(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.AtVersion(t, 3)
	producer := role(t, db, `GRANT USAGE ON SCHEMA weir TO %s`, `GRANT INSERT, SELECT (id, identity, payload) ON weir.outbox TO %s`)
	db.Exec(t, outbox("subject_ref = 'before'"))
	if err := migrations.Up(t.Context(), pgtest.Pooled(t, db.URL())); err != nil {
		t.Fatal(err)
	}
	for _, statement := range []string{
		`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'a', 'test', '1', '{}') ON CONFLICT DO NOTHING`,
		`SELECT weir.enqueue('t', 'before', 'test', '1', '{}')`,
	} {
		if pg := as(t, db, producer, statement); pg != nil {
			t.Errorf("%v:\n%s", pg, statement)
		}
	}
	if pg := as(t, db, producer, outbox("id = 7")); pg == nil || pg.Code != "42501" {
		t.Errorf("want id to be out of reach, got %v", pg)
	}
	if pg := as(t, db, producer, `SELECT weir.enqueue('t', 'before', 'test', '1', '{"value": 1}', quarantine_reason => 'unchecked')`); pg == nil || pg.Code != "WE001" {
		t.Errorf("want what was there before to stand, got %v", pg)
	}
}

// The release's grants don't name weir.vet, and a rollback revokes it while calls of weir.enqueue wait for the table.
func TestEnqueueNeedsNoGrantOfVet(t *testing.T) {
	db := pgtest.Migrated(t)
	producer := role(t, db, `GRANT USAGE ON SCHEMA weir TO %s`, `GRANT INSERT, SELECT ON weir.outbox TO %s`,
		`GRANT EXECUTE ON FUNCTION weir.enqueue, weir.identity, weir.existing_item TO %s`)
	const valid = `SELECT weir.enqueue('t', 'a', 'test', '1', '{"customer": "cus_1", "meter": "m", "value": 1, "timestamp": 1800000000}')`
	if pg := as(t, db, producer, valid); pg != nil {
		t.Errorf("without the grant: %v", pg)
	}
	db.Exec(t, `GRANT EXECUTE ON FUNCTION weir.vet TO `+producer)
	if pg := as(t, db, producer, `SELECT weir.enqueue('t', 'a', 'test', '1', '{}')`); pg == nil || pg.Code != "23514" {
		t.Errorf("with the grant, want a malformed payload refused, got %v", pg)
	}
}
