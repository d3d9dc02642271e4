package machine

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Through a pooler, parameters and columns are text.
func TestColumnsInEachProtocol(t *testing.T) {
	db := pgtest.New(t).Pool()
	const sql = `SELECT 1.5::float8, '\x0102'::bytea, $1::timestamptz IS NULL, $2::timestamptz`
	now := time.Now().Truncate(time.Microsecond)
	for _, mode := range []any{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol} {
		var took time.Duration
		var identity [32]byte
		var null bool
		var at time.Time
		err := db.QueryRow(t.Context(), sql, mode, zeronull.Timestamptz{}, zeronull.Timestamptz(now)).
			Scan((*secondsColumn)(&took), (*fetch.Digest)(&identity), &null, (*zeronull.Timestamptz)(&at))
		if err != nil || took != 1500*time.Millisecond || identity != [32]byte{1, 2} || !null || !at.Equal(now) {
			t.Errorf("%v: got %v, %x, %v, %v, %v", mode, took, identity, null, at, err)
		}
	}
}
