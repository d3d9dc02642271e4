package outboxtable

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestSequenceThatWeirMayNotRead(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, table+`ALTER FUNCTION weir.move_searched OWNER TO pg_monitor`)
	const fix = `GRANT SELECT ON SEQUENCE public.t_id_seq TO "pg_monitor"`
	for _, want := range []int{1, 0} {
		got, err := settings(nil).Warnings(t.Context(), db.Pool())
		if err != nil || len(got) != want || want > 0 && !strings.Contains(got[0].Fix, "t_id_seq TO") {
			t.Errorf("want %d warnings, got %v, %v", want, got, err)
		}
		db.Exec(t, fix)
	}
}

func TestSequenceThatDoesNotKeepTheOrder(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, table+`GRANT USAGE ON SCHEMA weir TO pg_monitor; GRANT SELECT ON weir.outbox_tables TO pg_monitor`)
	s := settings(deleting)
	if _, err := s.Apply(t.Context(), db.Pool(), true); err != nil {
		t.Fatal(err)
	}
	relay := pgtest.Open(t, db.URL(), map[string]string{"role": "pg_monitor"}) // it has no privilege on the table
	const foreign = "that its sequence never gave"
	for _, step := range []struct{ change, toOwner, toRelay string }{
		{`ALTER SEQUENCE public.t_id_seq INCREMENT 50`, "steps of 50", "steps of 50"},
		{`ALTER SEQUENCE public.t_id_seq INCREMENT 1`, "", ""},
		{`INSERT INTO public.t (id, k, payload) VALUES (5, 'a', '{}')`, foreign, ""},
		{`SELECT setval('public.t_id_seq', 5); INSERT INTO public.t (k, payload) VALUES ('a', '{}')`, "", ""},
		{`SELECT weir.move_searched('t', 1000, NULL, NULL, NULL, 0, 0, false, '{}'); UPDATE weir.outbox_tables SET moved_keys = moved_keys - 'at'`, "", ""},
		{`INSERT INTO public.t (id, k, payload) VALUES (1000, 'a', '{}'); SELECT weir.move_searched('t', 1000, NULL, NULL, NULL, 0, 0, false, '{}')`, foreign, foreign},
	} {
		db.Exec(t, step.change)
		for role, want := range []string{step.toOwner, step.toRelay} {
			got, err := s.Warnings(t.Context(), []fetch.DB{db.Pool(), relay}[role])
			if err != nil || (len(got) == 0) != (want == "") || !strings.Contains(fmt.Sprint(got), want) {
				t.Errorf("after %s, for role %d: want %q, got %v, %v", step.change, role, want, got, err)
			}
		}
	}
}
