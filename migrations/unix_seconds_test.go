package migrations_test

import (
	"fmt"
	"testing"

	"github.com/weir-relay/weir/internal/lab/aged"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const unixSecondsSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
VALUES ('t', 'r', 'test', jsonb_build_object('customer', 'c', 'meter', 'm', 'value', 1, 'timestamp', %s))
    ON CONFLICT DO NOTHING;`

// As a text, this old time sorts after the present year, as all Unix seconds will from June 2034 on.
func TestRepeatWithOldUnixSecondsIsLeftOut(t *testing.T) {
	db := pgtest.Migrated(t)
	insert := fmt.Sprintf(unixSecondsSQL, "999999999")
	db.Exec(t, insert)
	aged.Finish(t, db.Pool())
	if n := aged.Pack(t, db.Pool()); n != 1 {
		t.Fatalf("packed %d items, want 1", n)
	}
	db.Exec(t, insert)
	if n := one[int](t, db, `SELECT count(*) FROM weir.items`); n != 1 {
		t.Errorf("the repeat has made an item: there are %d", n)
	}
}

func TestNewUnixSecondsSkipTheSearchForRepeats(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `SET LOCAL track_functions = 'pl';`+fmt.Sprintf(unixSecondsSQL, "extract(epoch FROM now())::bigint")+`
CREATE TABLE public.called AS SELECT funcname::text FROM pg_stat_xact_user_functions WHERE calls > 0`)
	const sql = `SELECT string_agg(funcname, ' ') FROM public.called WHERE funcname IN ('check_outbox', 'unless_repeated')`
	if got := one[string](t, db, sql); got != "check_outbox" {
		t.Errorf("the insert has called %s", got)
	}
}
