package migrations_test

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// moveNow moves the rows of the outbox table $t under today's schema as a relay does: the usual way, and then a search.
const moveNow = `SELECT weir.move_usual('$t', 1000, NULL, NULL, NULL);
	SELECT weir.move_searched('$t', 1000, NULL, NULL, NULL, 0, 0, false, '{}');`

// An entry has moved three rows under the schema of release 0.8.0.
func TestRowsThatComeAgainAcrossTheUpgrade(t *testing.T) {
	pgtest.Long(t)
	const (
		emit   = `INSERT INTO public.$t (k) VALUES ('a'), ('a'), ('a');`
		move   = `SELECT weir.move_rows('$t');`
		rewind = `DELETE FROM public.$t; SELECT setval('public.$t_id_seq', 1, false);`
		forget = `WITH d AS (DELETE FROM weir.deliveries WHERE exporter = '$t') DELETE FROM weir.outbox WHERE exporter = '$t';
			DELETE FROM weir.removed_items;`
		marks = `"pending": "sent IS NULL", "set": "sent = true"`
		drops = `"pending": "true"`
	)
	cases := map[string]struct{ settings, before, after, want string }{
		"set_back":       {marks, `UPDATE public.$t SET sent = NULL;` + emit + move, "", "9 items, 3 quarantined"},
		"held_deleted":   {drops, rewind + emit + move, "", "3 items, restarted"},
		"held_marked":    {marks, rewind + `INSERT INTO public.$t (k) VALUES ('a'), ('b'), ('b');` + move, "", "5 items, restarted"},
		"later":          {drops, "", rewind + emit, "3 items, restarted"},
		"forgotten":      {drops, forget, rewind + emit, "0 items, restarted"},
		"forgotten_mark": {marks, forget, rewind + emit, "0 items, restarted"},
		"no_restart":     {drops, forget + emit, emit, "6 items"},
	}
	db := pgtest.AtVersion(t, 106)
	run := func(table, sql string) { db.Exec(t, "SELECT;"+strings.ReplaceAll(sql, "$t", table)) }
	var entries []string
	for table, c := range cases {
		run(table, `CREATE TABLE public.$t (id serial PRIMARY KEY, k text, sent bool, created_at timestamptz DEFAULT now());`+emit)
		entries = append(entries, strings.ReplaceAll(`"$t": {"table": "public.$t", `+c.settings+`, "order_by": "id", "order_key": "k",
			"time_zone": "UTC", "items": [{"name": "$t", "lane": "$t", "where": "true", "payload": "'{}'", "tenant_key": "k",
			"subject_kind": "'event'", "suffix": "", "mode": "live", "mapping_version": "1", "destination_account": "''",
			"traceparent": "NULL"}]}`, "$t", table))
	}
	db.Exec(t, `SELECT weir.configure_outbox_tables($${`+strings.Join(entries, ",")+`}$$, true)`)
	for table, c := range cases {
		run(table, move)
		run(table, c.before)
	}
	script, err := migrations.Script{From: 106, SingleTransaction: true}.SQL()
	succeeds(t, err)
	db.Exec(t, script+"; COMMIT")

	for table, c := range cases {
		run(table, c.after)
		run(table, `SELECT weir.move_searched('$t', 1000, NULL, NULL, NULL, 0, 0, false, '{}')`)
		const state = `SELECT count(*) || ' items' || coalesce(', ' || nullif(count(quarantine_reason), 0) || ' quarantined', '')
			|| coalesce((SELECT CASE WHEN error LIKE '%key_version%' THEN ', restarted' ELSE error END
			FROM weir.held_rows WHERE subscription = '$t'), '') FROM weir.outbox WHERE exporter = '$t'`
		if got := one[string](t, db, strings.ReplaceAll(state, "$t", table)); got != c.want {
			t.Errorf("%s: got %q, want %q", table, got, c.want)
		}
	}
}

// Each outbox table has functions of its own, whose form depends on its settings. An upgrade must renew those of every form.
func TestEveryFormOfOutboxTableMovesAfterTheUpgrade(t *testing.T) {
	pgtest.Long(t)
	forms := map[string]struct{ key, settings string }{
		"by_serial": {key: "serial", settings: `"pending": "true", "order_by": "id"`},
		"by_time":   {key: "serial", settings: `"pending": "true", "order_by": "created_at"`},
		"by_uuid":   {key: "uuid DEFAULT gen_random_uuid()", settings: `"pending": "true", "order_by": "created_at"`},
		"marked":    {key: "text DEFAULT random()", settings: `"pending": "sent IS NULL", "set": "sent = true", "order_by": "created_at"`},
	}
	for _, release := range []int64{97, 106} {
		db := pgtest.AtVersion(t, release)
		var entries []string
		for table, form := range forms {
			db.Exec(t, `CREATE TABLE public.`+table+` (id `+form.key+` PRIMARY KEY, sent bool, created_at timestamptz DEFAULT now())`)
			entries = append(entries, strings.ReplaceAll(`"$t": {"table": "public.$t", `+form.settings+`, "order_key": "id",
				"time_zone": "UTC", "items": [{"name": "$t", "lane": "$t", "where": "true", "payload": "'{}'", "tenant_key": "id",
				"subject_kind": "'event'", "suffix": "", "mode": "live", "mapping_version": "1", "destination_account": "''",
				"traceparent": "NULL"}]}`, "$t", table))
		}
		db.Exec(t, `SELECT weir.configure_outbox_tables($${`+strings.Join(entries, ",")+`}$$, true)`)
		succeeds(t, migrations.Up(t.Context(), db.URL()))

		for table := range forms {
			db.Exec(t, `INSERT INTO public.`+table+` DEFAULT VALUES`)
			db.Exec(t, strings.ReplaceAll(moveNow, "$t", table))
			if n := one[int](t, db, `SELECT count(*) FROM weir.outbox WHERE exporter = '`+table+`'`); n != 1 {
				t.Errorf("%s from schema %d: want 1 item, got %d", table, release, n)
			}
		}
	}
}

// A relay's role has the grants of release 0.8.0, and nobody has run weir migrate roles since.
func TestRoleThatCouldMoveMayUseEachWayAfterTheUpgrade(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.AtVersion(t, 106)
	db.Exec(t, `GRANT EXECUTE ON FUNCTION weir.move_next TO pg_monitor`)
	succeeds(t, migrations.Up(t.Context(), db.URL()))
	const allowed = `SELECT count(*) FROM unnest('{usual,searched,announced,listed}'::text[]) way
		WHERE has_function_privilege($$ROLE$$, ('weir.move_' || way)::regproc, 'EXECUTE')`
	for role, want := range map[string]int{"pg_monitor": 4, "pg_signal_backend": 0} {
		if got := one[int](t, db, strings.Replace(allowed, "ROLE", role, 1)); got != want {
			t.Errorf("%s may use %d ways, want %d", role, got, want)
		}
	}
}
