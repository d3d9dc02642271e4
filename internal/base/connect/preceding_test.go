package connect_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A query sees what the statement before it has written, and neither commits without the other.
func TestPrecedingStatementSharesTheTransaction(t *testing.T) {
	for _, mode := range []string{"direct", "transaction"} {
		t.Run(mode, func(t *testing.T) {
			db := pgtest.New(t)
			db.Exec(t, `CREATE TABLE public.t (n int CHECK (n > 0), late int UNIQUE DEFERRABLE INITIALLY DEFERRED)`)
			url := db.URL()
			if mode != "direct" {
				url = pgtest.Pooler(t, url, mode)
			}
			pool := open(t, url, 1, nil)
			kept := 0
			for _, c := range []struct {
				n, late, divisor int
				failure          string
			}{
				{n: 1, late: 1, divisor: 0, failure: "22012"}, // while neither is described yet
				{n: 1, late: 1, divisor: 1},
				{n: 2, late: 2, divisor: 1},
				{n: 0, late: 3, divisor: 1, failure: "23514"},
				{n: 3, late: 3, divisor: 1},
				{n: 4, late: 4, divisor: 0, failure: "22012"},
				{n: 4, late: 4, divisor: 1},
				{n: 5, late: 4, divisor: 1, failure: "23505"}, // at the commit
				{n: 5, late: 5, divisor: 1},
			} {
				var inserted, seen, stored int
				first := connect.Preceding{
					SQL:  `INSERT INTO public.t VALUES ($1, $2) RETURNING n`,
					Args: []any{c.n, c.late},
					Into: []any{&inserted},
				}
				err := pool.QueryRow(t.Context(), `SELECT max(n) / $1::int FROM public.t`, first, c.divisor).Scan(&seen)
				if pgerr.State(err) != c.failure || (err == nil) != (c.failure == "") {
					t.Fatalf("%+v: %v", c, err)
				}
				if err == nil {
					kept++
					if inserted != c.n || seen != c.n {
						t.Errorf("%+v: inserted %d, and then saw %d", c, inserted, seen)
					}
				}
				if err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM public.t`).Scan(&stored); err != nil || stored != kept {
					t.Fatalf("%+v: the table has %d rows, want %d: %v", c, stored, kept, err)
				}
			}
		})
	}
}
