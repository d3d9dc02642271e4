package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// everything runs each command that reaches the database, and a relay until it has delivered an item.
func everything(t *testing.T, c *cli, db *pgtest.DB, ref string) {
	t.Helper()
	c.env = append(c.env, "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", "lanes: {free: {type: null}}\n"))
	lane := []string{"--set", "http.listen="}
	c.run("migrate", "up").wants(exitOK)
	c.run("migrate", "status").wants(exitOK, "applied")
	c.stdin = fmt.Sprintf(`{"tenant_key":"café","subject_ref":%q,"exporter":"free","mode":"test","mapping_version":"1","payload":{"value":1,"of":"東京"}}`, ref)
	c.run("enqueue", "-").wants(exitOK)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan *result, 1)
	go func() { ended <- c.runContext(ctx, append([]string{"run"}, lane...)...) }()
	pgtest.Eventually(t, time.Minute, func() error {
		var state string
		var streams bool // a slot is also active while its creation waits for the transactions of other tests
		err := db.Pool().QueryRow(t.Context(), `
SELECT d.state, EXISTS (SELECT FROM pg_catalog.pg_replication_slots JOIN pg_catalog.pg_stat_replication r ON r.pid OPERATOR(pg_catalog.=) active_pid
                         WHERE slot_name OPERATOR(pg_catalog.=) $2 AND r.reply_time IS NOT NULL)
  FROM weir.deliveries d JOIN weir.outbox o USING (id) WHERE o.subject_ref OPERATOR(pg_catalog.=) $1`, ref, db.Name()).Scan(&state, &streams)
		if err == nil && (state != "accepted" || !streams) {
			err = fmt.Errorf("the item is %s, streaming %t", state, streams)
		}
		select {
		case r := <-ended:
			ended <- r
			r.wants(exitOK)
			t.Fatal("the relay ended")
		default:
		}
		return err
	})
	c.run(append([]string{"doctor", "--offline"}, lane...)...).wants(exitOK, "connects")
	c.run("status").wants(exitOK, "free")
	c.run("status", "--count").wants(exitOK, "free")
	stop()
	(<-ended).wants(exitOK)
	c.run("list").wants(exitOK, ref)
	c.run("show", "1").wants(exitOK, ref, "東京")
	c.run("requeue", "1")
	c.run("recover", "1")
	c.run("abandon", "1", "--reason", "r")
	c.yes("gc")
	c.run("slot", "status").wants(exitOK, "NOBODY READS IT")
	c.yes("slot", "drop").wants(exitOK, "Dropped slot")
	c.run("slot", "create").wants(exitOK, "Created slot")
	c.yes("slot", "drop").wants(exitOK, "Dropped slot")
}

// Through the pooler that the documents allow, everything works; only the log is read directly.
func TestEverythingThroughAPooler(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for _, mode := range []string{"session", "transaction"} {
		t.Run(mode, func(t *testing.T) {
			db := pgtest.New(t)
			c := newCLI(t, "WEIR_DATABASE_URL="+pgtest.Pooler(t, db.URL(), mode), "WEIR_DATABASE_REPLICATION_URL="+db.URL(), "WEIR_REPLICATION_SLOT="+db.Name())
			everything(t, c, db, "東京/é")
		})
	}
}

// What a role or database is given with ALTER … SET changes nothing, in the stream, the commands and the
// migrations either. The machine's own statements have a table of every parameter.
//
// It runs alone: transactions of other tests would keep a slot waiting for longer than these settings let a session live.
func TestImposedSettings(t *testing.T) {
	pgtest.Long(t)
	for _, mode := range []string{"", "transaction"} {
		t.Run("pooler "+mode, func(t *testing.T) {
			db := pgtest.New(t)
			if err := db.Pool().Ping(t.Context()); err != nil { // the test's own connection has the defaults
				t.Fatal(err)
			}
			for name, value := range map[string]string{
				"client_encoding": "LATIN1", "DateStyle": "German, DMY", "TimeZone": "Asia/Kathmandu", "IntervalStyle": "sql_standard",
				"bytea_output": "escape", "extra_float_digits": "-15", "standard_conforming_strings": "off", "array_nulls": "off",
				"transform_null_equals": "on", "backslash_quote": "off",
				"default_transaction_isolation": "serializable", "statement_timeout": "20", "lock_timeout": "1",
				"idle_in_transaction_session_timeout": "1", "idle_session_timeout": "300", "exit_on_error": "on",
				"client_min_messages": "error", "session_replication_role": "replica", "wal_sender_timeout": "10",
				"enable_indexscan": "off", "enable_nestloop": "off", "plan_cache_mode": "force_custom_plan", "search_path": "",
			} {
				db.Exec(t, fmt.Sprintf("ALTER DATABASE %s SET %s = '%s'", db.Name(), name, value))
			}
			url := db.URL()
			if mode != "" {
				url = pgtest.Pooler(t, url, mode)
			}
			c := newCLI(t, "WEIR_DATABASE_URL="+url, "WEIR_DATABASE_REPLICATION_URL="+db.URL(), "WEIR_REPLICATION_SLOT="+db.Name())
			everything(t, c, db, "東京/é")
		})
	}
}

// What somebody puts into a schema under the name of a function, an operator, a type or a table of Postgres is never
// called: it would run with weir's rights, which may be a superuser's.
func TestNothingOfAnybodyElseIsCalled(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for _, mode := range []string{"", "transaction"} {
		t.Run("pooler "+mode, func(t *testing.T) {
			db := pgtest.New(t)
			plant(t, db)
			url := db.URL()
			if mode != "" {
				url = pgtest.Pooler(t, url, mode)
			}
			c := newCLI(t, "WEIR_DATABASE_URL="+url, "WEIR_DATABASE_REPLICATION_URL="+db.URL(), "WEIR_REPLICATION_SLOT="+db.Name())
			everything(t, c, db, "a")
			var called int
			if err := db.Pool().QueryRow(t.Context(), `SELECT last_value - 1 + is_called::int FROM public.called`).Scan(&called); err != nil || called != 0 {
				t.Errorf("%d calls, %v", called, err)
			}
			stranger, err := pgx.Connect(t.Context(), db.URL())
			if err != nil {
				t.Fatal(err)
			}
			defer stranger.Close(t.Context())
			for _, trap := range []string{`SELECT count(*) FROM pg_settings`, `SELECT now()`, `SELECT 1 = 2`, `SELECT 'a'::text`} {
				if _, err := stranger.Exec(t.Context(), trap); err == nil || !strings.Contains(err.Error(), "TRAP") {
					t.Errorf("%s is no trap: %v", trap, err)
				}
			}
		})
	}
}

// A producer's search_path is its own, and the trigger that checks each row sets none.
func TestProducersReplaceNoCheck(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	// plant has no traps for functions that take any type.
	db.Exec(t, `
CREATE FUNCTION public.concat(text, text, text, text, text) RETURNS text RETURN '';
CREATE FUNCTION public.format(text, json) RETURNS text RETURN 'replaced';
CREATE FUNCTION public.to_json(text) RETURNS json RETURN '"replaced"'::json`)
	plant(t, db)
	producer, err := pgx.Connect(t.Context(), db.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close(t.Context())
	for _, tt := range []struct{ kind, ref, source, want string }{
		{"usage", "a", "s", ""},
		{"window", "b", "s", ""},
		{"usage", "c\x1f", "s", `outbox_separator_check subject_ref is "c\u001f".`},
		{"usage", "d", "", `outbox_source_has_1_to_255_characters subject_ref is "d".`},
	} {
		_, err := producer.Exec(t.Context(), `
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload, order_key, source, traceparent, quarantine_reason)
VALUES ('t', $1, $2, 'test', '1', '{}', 'k', $3, 'p', 'unclear')`, tt.kind, tt.ref, tt.source)
		got := ""
		if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
			got = pg.ConstraintName + " " + pg.Detail
		}
		if got != tt.want || (err == nil) != (tt.want == "") {
			t.Errorf("%q: %s (%v), want %s", tt.ref, got, err, tt.want)
		}
	}
}

// plant puts traps under every name of pg_catalog into public, which every new session then searches first.
func plant(t *testing.T, db *pgtest.DB) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), db.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	if _, err := conn.Exec(t.Context(), plantSQL); err != nil {
		t.Fatal(err)
	}
	var functions, operators, relations, types int
	err = conn.QueryRow(t.Context(), `
SELECT (SELECT count(*) FROM pg_proc WHERE pronamespace = 'public'::regnamespace),
       (SELECT count(*) FROM pg_operator WHERE oprnamespace = 'public'::regnamespace),
       (SELECT count(*) FROM pg_class WHERE relnamespace = 'public'::regnamespace AND relkind = 'v'),
       (SELECT count(*) FROM pg_type WHERE typnamespace = 'public'::regnamespace AND typtype = 'd')`).Scan(&functions, &operators, &relations, &types)
	if err != nil || functions < 2000 || operators < 700 || relations < 100 || types < 30 {
		t.Fatalf("planted %d functions, %d operators, %d relations, %d types: %v", functions, operators, relations, types, err)
	}
	db.Exec(t, `ALTER DATABASE `+db.Name()+` SET search_path = public, pg_catalog`)
}

const plantSQL = `
CREATE SEQUENCE public.called;
CREATE FUNCTION public.trap(what text) RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog AS $$
BEGIN
    PERFORM nextval('public.called');
    RAISE EXCEPTION 'TRAP: % was called', what;
END $$;
DO $$
DECLARE r record;
BEGIN
    FOR r IN SELECT p.oid, p.proname, pg_get_function_identity_arguments(p.oid) AS args, pg_get_function_result(p.oid) AS result
               FROM pg_proc p WHERE pronamespace = 'pg_catalog'::regnamespace AND prokind = 'f' LOOP
        BEGIN
            EXECUTE format('CREATE FUNCTION public.%I(%s) RETURNS %s LANGUAGE plpgsql AS %L', r.proname, r.args, r.result,
                           format('BEGIN PERFORM public.trap(%L); END', r.proname));
        EXCEPTION WHEN OTHERS THEN NULL; -- internal types
        END;
    END LOOP;
    FOR r IN SELECT oid, oprname, oprkind, format_type(oprleft, NULL) AS l, format_type(oprright, NULL) AS r, format_type(oprresult, NULL) AS result
               FROM pg_operator WHERE oprnamespace = 'pg_catalog'::regnamespace LOOP
        BEGIN
            EXECUTE format('CREATE FUNCTION public.op%s(%s %s) RETURNS %s LANGUAGE plpgsql AS %L', r.oid,
                           CASE r.oprkind WHEN 'b' THEN r.l || ',' ELSE '' END, r.r, r.result,
                           format('BEGIN PERFORM public.trap(%L); END', r.oprname || r.l));
            EXECUTE format('CREATE OPERATOR public.%s (%s RIGHTARG = %s, FUNCTION = public.op%s)', r.oprname,
                           CASE r.oprkind WHEN 'b' THEN 'LEFTARG = ' || r.l || ',' ELSE '' END, r.r, r.oid);
        EXCEPTION WHEN OTHERS THEN NULL;
        END;
    END LOOP;
    FOR r IN SELECT relname FROM pg_class WHERE relnamespace = 'pg_catalog'::regnamespace AND relkind IN ('r', 'v') LOOP
        BEGIN
            EXECUTE format('CREATE VIEW public.%I AS SELECT * FROM pg_catalog.%I WHERE public.trap(%L)', r.relname, r.relname, r.relname);
        EXCEPTION WHEN OTHERS THEN NULL;
        END;
    END LOOP;
    FOR r IN SELECT typname FROM pg_type WHERE typnamespace = 'pg_catalog'::regnamespace AND typtype = 'b' AND typelem = 0 LOOP
        BEGIN
            EXECUTE format('CREATE DOMAIN public.%I AS pg_catalog.%I CHECK (public.trap(%L))', r.typname, r.typname, r.typname);
        EXCEPTION WHEN OTHERS THEN NULL;
        END;
    END LOOP;
END $$`
