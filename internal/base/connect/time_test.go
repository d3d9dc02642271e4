package connect_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// One row with a time that Go or JSON can't write doesn't cost the others.
func TestEveryTimeCanBeWritten(t *testing.T) {
	db := pgtest.New(t)
	pool, err := connect.Open(t.Context(), db.URL(), 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	rows, err := pool.Query(t.Context(), `
SELECT v, v, v::text FROM unnest('{2026-03-01T12:00:00.5Z,infinity,-infinity,10000-01-01Z,294276-01-01Z,0044-03-15Z BC}'::timestamptz[]) v
 UNION ALL SELECT now(), NULL, 'NULL'`)
	if err != nil {
		t.Fatal(err)
	}
	type row struct {
		Time     time.Time
		Optional *time.Time
		Text     string
	}
	found, err := pgx.CollectRows(rows, pgx.RowToStructByPos[row])
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"2026-03-01T12:00:00.5Z", "9999-12-31T00:00:00Z", "0001-01-01T00:00:00Z", "9999-12-31T00:00:00Z", "9999-12-31T00:00:00Z", "0001-01-01T00:00:00Z"} {
		text, err := json.Marshal(found[i].Time.UTC())
		if err != nil || string(text) != `"`+want+`"` || !found[i].Optional.Equal(found[i].Time) {
			t.Errorf("%s: want %s, got %s, %v", found[i].Text, want, text, err)
		}
	}
	if found[6].Optional != nil {
		t.Errorf("NULL became %v", found[6].Optional)
	}
	var none time.Time
	if err := pool.QueryRow(t.Context(), `SELECT NULL::timestamptz`).Scan(&none); err == nil {
		t.Error("NULL was read as a time")
	}
}
