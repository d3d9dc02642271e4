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

// After a session's first row, the usual row calls one function.
func TestUsualRowsTakeTheShortWay(t *testing.T) {
	db := pgtest.Migrated(t)
	conn := session(t, db, "READ COMMITTED")
	_, err := conn.Exec(t.Context(), usage("first", "1")+`; SET track_functions = 'all';`+
		fmt.Sprintf(unixSecondsSQL, "extract(epoch FROM now())::bigint")+
		outbox("subject_ref = 'ordered'", "payload = jsonb_build_object('timestamp', now())", "order_key = 'k'", "traceparent = '00-01-02-01'"))
	succeeds(t, err)
	var called string
	succeeds(t, conn.QueryRow(t.Context(), `SELECT string_agg(funcname || ' ' || calls, ', ') FROM pg_stat_xact_user_functions`).Scan(&called))
	if called != "stage 2" {
		t.Errorf("two inserts have called %s", called)
	}
}
