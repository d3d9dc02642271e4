package usage

import (
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Record and Copy round a value as Postgres does, and Record recognises its repeat.
func TestManyDecimals(t *testing.T) {
	db := pgtest.Migrated(t)
	for _, value := range []string{"1.7488000000000005E-05", "-5e-21", "-4e-21", "+.999999999999999999999", "1e-9999"} {
		plain := Event{TenantKey: "t", Meter: "m", Value: value}
		named := plain
		named.ID = value
		err := within(t, db.Pool(), func(tx pgx.Tx) error {
			for _, e := range []Event{plain, named, named} {
				if _, err := Record(t.Context(), tx, e); err != nil {
					return err
				}
			}
			if _, err := Copy(t.Context(), tx, slices.Values([]Event{plain})); err != nil {
				return err
			}
			var rounded, all int
			err := tx.QueryRow(t.Context(), `SELECT count(*) FILTER (WHERE value = round($1::text::numeric, 20)), count(*)
				FROM weir.usage WHERE xact = pg_current_xact_id()`, value).Scan(&rounded, &all)
			if rounded != 3 || all != 3 {
				t.Errorf("%s: want 3 rounded rows, got %d of %d", value, rounded, all)
			}
			return err
		})
		if err != nil {
			t.Errorf("%s: %v", value, err)
		}
	}
}
