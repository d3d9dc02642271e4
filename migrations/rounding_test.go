package migrations_test

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A value with more than 20 decimals is rounded, and fails no transaction. Others keep their spelling.
func TestUsageIsRounded(t *testing.T) {
	const values = `SELECT string_agg(value::text, ' ' ORDER BY value) FROM weir.usage`
	const want = "-0.00000000000000000001 0.00000139698386192322 0.00001748800000000001 1.50"
	for _, level := range levels {
		db := pgtest.Migrated(t)
		conn := session(t, db, level)
		_, err := conn.PgConn().CopyFrom(t.Context(), strings.NewReader("t,m,1.7488000000000005E-05\nt,m,1.50\n"),
			`COPY weir.usage (tenant_key, meter, value) FROM STDIN (FORMAT csv)`)
		if err != nil {
			t.Fatal(err)
		}
		code := commit(t, conn, `
INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('t', 'm', 1500 / 1073741824.0);
SELECT weir.record_usage('t', 'm', -5e-21, 'a')`)
		if got := one[string](t, db, values); code != "" || got != want {
			t.Errorf("%s: want %s, got %s and the error %q", level, want, got, code)
		}
		if one[bool](t, db, `SELECT weir.record_usage('t', 'm', -5e-21, 'a') OR weir.record_usage('t', 'm', -1e-20, 'a')`) {
			t.Errorf("%s: a repeat was recorded", level)
		}
	}
}

// A producer needs no right to update, in any partition. A published row isn't updated.
func TestRoundingNeedsNoUpdate(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE weir.usage_1 PARTITION OF weir.usage FOR VALUES FROM ('3') TO (MAXVALUE)`)
	producer := role(t, db, `GRANT USAGE ON SCHEMA weir TO %s`, `GRANT INSERT (tenant_key, meter, value) ON weir.usage TO %s`)
	insert := `SET LOCAL ROLE ` + producer + `; INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('t', 'm', 15e-21)`
	db.Exec(t, insert)
	for _, what := range []string{"ALL TABLES", "TABLES IN SCHEMA weir", "TABLE weir.usage"} {
		db.Exec(t, `DROP PUBLICATION IF EXISTS app; CREATE PUBLICATION app FOR `+what)
		db.Exec(t, insert)
	}
	got := one[string](t, db, `SELECT string_agg(scale(value)::text, ' ' ORDER BY xact) FROM weir.usage_1`)
	if got != "20 21 21 21" {
		t.Errorf("got the scales %s", got)
	}
}
