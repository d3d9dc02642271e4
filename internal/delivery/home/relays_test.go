package home

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Only a row that others already go by is renewed without the lock.
func TestRenew(t *testing.T) {
	db := pgtest.Migrated(t)
	for name, tt := range map[string]struct {
		change string
		want   bool
	}{
		"in time":                  {change: `UPDATE weir.relays SET seen_at = now() - interval '30 seconds'`, want: true},
		"late":                     {change: `UPDATE weir.relays SET seen_at = now() - interval '1 minute'`},
		"removed":                  {change: `DELETE FROM weir.relays`},
		"the lane has stood aside": {change: `UPDATE weir.relays SET lanes = jsonb_set(lanes, '{stripe,aside}', '"a reason"')`},
		"another process's row":    {change: `UPDATE weir.relays SET started_at = started_at + interval '1 second'`},
	} {
		t.Run(name, func(t *testing.T) {
			db.Exec(t, `DELETE FROM weir.relays`)
			me := Relay{Owner: "a", StartedAt: time.Now().Truncate(time.Microsecond), Lanes: map[string]Lane{"stripe": {Type: "stripe"}}}
			err := pgx.BeginFunc(t.Context(), db.Pool(), func(tx pgx.Tx) error {
				_, _, err := Present(t.Context(), tx, me)
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			db.Exec(t, tt.change)
			var before time.Time
			if err := db.Pool().QueryRow(t.Context(), `SELECT now()`).Scan(&before); err != nil {
				t.Fatal(err)
			}

			renewed, err := Renew(t.Context(), db.Pool(), me)
			if err != nil || renewed != tt.want {
				t.Fatalf("want %t, got %t, %v", tt.want, renewed, err)
			}
			var moved bool
			err = db.Pool().QueryRow(t.Context(), `SELECT EXISTS (SELECT FROM weir.relays WHERE seen_at > $1)`, before).Scan(&moved)
			if err != nil || moved != tt.want {
				t.Errorf("seen_at has moved: want %t, got %t, %v", tt.want, moved, err)
			}
		})
	}
}
