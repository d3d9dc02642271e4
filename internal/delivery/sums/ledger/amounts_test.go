package ledger

import (
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// Amounts go to Postgres and back without losing a digit, however pgx sends its statements.
func TestAmountsStayExact(t *testing.T) {
	pool := relaytest.Pool(t, pgtest.Migrated(t))
	for _, mode := range []pgx.QueryExecMode{
		pgx.QueryExecModeCacheStatement, pgx.QueryExecModeCacheDescribe,
		pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol,
	} {
		for _, digits := range []string{"0", "1", "-1", "10001", "-123456789012345678901234567890"} {
			for shift := int32(-35); shift <= 35; shift += 3 {
				want := decimal.RequireFromString(digits).Shift(shift)
				var written string
				var read decimal.Decimal
				err := pool.QueryRow(t.Context(), `SELECT $1::numeric::text, $2::text::numeric * 1.00`,
					mode, want, want.String()).Scan(&written, &read)
				if err != nil || written != want.String() || !read.Equal(want) {
					t.Fatalf("%s: %s was written as %s and read as %s: %v", mode, want, written, read, err)
				}
			}
		}
	}
}

func TestNames(t *testing.T) {
	list := []string{"c", "a"}
	if got := Names(list, []string{"b", "a"}); !slices.Equal(got, []string{"a", "b", "c"}) || list[0] != "c" {
		t.Errorf("got %v, and left %v", got, list)
	}
	if Names(nil) == nil {
		t.Error("an empty list is nil")
	}
}
