package count

import (
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Relays that start together wait for each other. Neither may tell a person to end the other's transaction.
func TestAnotherRelayIsNotBlamed(t *testing.T) {
	db := pgtest.Migrated(t)
	var locked error = &pgconn.PgError{Code: "55P03"}
	for application, want := range map[string]bool{"weir": false, "psql": true} {
		release := hold(t, db, `SET LOCAL application_name = `+application+`; LOCK TABLE weir.windows IN ROW EXCLUSIVE MODE`)
		if err := blame(t.Context(), db.Pool(), locked, cutTables...); (err != locked) != want {
			t.Errorf("%s: %v", application, err)
		}
		release()
	}
}
