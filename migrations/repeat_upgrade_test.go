package migrations_test

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// Each table has moved two rows under the schema of release 0.9.0, whose items have no creation time.
func TestItemsWithoutACreationTimeAfterTheUpgrade(t *testing.T) {
	pgtest.Long(t)
	const (
		emit    = `INSERT INTO public.$t (sent) VALUES (NULL), (NULL);`
		move    = `SELECT weir.move_next('$t', usual => true);`
		setBack = `UPDATE public.$t SET sent = NULL;`
		restart = `TRUNCATE public.$t RESTART IDENTITY;` + emit
		behind  = `now() - interval '8 h'`
		raised  = `"key_version": 3,`
	)
	cases := map[string]struct{ clock, version, again, added string }{
		"set_back":        {"now()", "", setBack, ""},
		"behind":          {behind, "", setBack, "quarantined quarantined"},
		"new_rows":        {"now()", "", restart, "quarantined quarantined"},
		"raised":          {"now()", raised, setBack, ""},
		"raised_behind":   {behind, raised, setBack, "quarantined quarantined"},
		"raised_new_rows": {"now()", raised, restart + `UPDATE public.$t SET payload = '{"n": 1}' WHERE id = 2`, "quarantined pending"},
	}
	db := pgtest.AtVersion(t, 114)
	run := func(table, sql string) { db.Exec(t, strings.ReplaceAll(sql, "$t", table)) }
	var first, second []string
	for table, c := range cases {
		run(table, `CREATE TABLE public.$t (id serial PRIMARY KEY, payload jsonb DEFAULT '{}', sent bool, created_at timestamptz DEFAULT `+c.clock+`)`)
		entry := strings.ReplaceAll(`"table": "public.$t", "pending": "sent IS NULL", "set": "sent = true", "order_by": "id",
			"order_key": "'a'", "time_zone": "UTC", "items": [{"name": "$t", "lane": "$t", "where": "true", "payload": "payload",
			"tenant_key": "'a'", "subject_kind": "'event'", "suffix": "", "mode": "live", "mapping_version": "1",
			"destination_account": "''", "traceparent": "NULL"}]}`, "$t", table)
		first = append(first, `"`+table+`": {`+entry)
		second = append(second, `"`+table+`": {`+c.version+entry)
	}
	db.Exec(t, `SELECT weir.configure_outbox_tables($${`+strings.Join(first, ",")+`}$$, true)`)
	for table := range cases {
		run(table, emit)
		run(table, move)
	}
	db.Exec(t, `SELECT weir.configure_outbox_tables($${`+strings.Join(second, ",")+`}$$, true)`)
	succeeds(t, migrations.Up(t.Context(), db.URL()))

	for table, c := range cases {
		run(table, c.again)
		run(table, moveNow)
		added := `SELECT array_to_string(ARRAY(SELECT state FROM weir.items WHERE exporter = '` + table + `' ORDER BY id OFFSET 2), ' ')`
		if got := one[string](t, db, added); got != c.added {
			t.Errorf("%s: the new items are %q, want %q", table, got, c.added)
		}
		if n := one[int](t, db, `SELECT count(*) FROM public.`+table+` WHERE sent IS NULL`); n != 0 {
			t.Errorf("%s: %d rows are still pending", table, n)
		}
	}
}
