package fetch_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

func TestRowsAreRead(t *testing.T) {
	db := pgtest.New(t).Pool()
	type square struct{ N, Square int }
	const sql = `SELECT n, n * n FROM generate_series(2, $1::int) n`
	want := []square{{N: 2, Square: 4}, {N: 3, Square: 9}}
	if got, err := fetch.Structs[square](t.Context(), db, "step", sql, 3); err != nil || !slices.Equal(got, want) {
		t.Errorf("Structs: got %v, %v", got, err)
	}
	columns := func(s *square) []any { return []any{&s.N, &s.Square} }
	got, err := fetch.Fields(fetch.Rows(t.Context(), db, "step", sql, 3), columns)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("Fields: got %v, %v", got, err)
	}
	for rows, want := range []error{pgx.ErrNoRows, nil, pgx.ErrTooManyRows} {
		n, err := fetch.Value[int](t.Context(), db, "step", `SELECT generate_series(1, $1::int)`, rows)
		if !errors.Is(err, want) || err == nil && n != 1 {
			t.Errorf("Value of %d rows: got %d, %v", rows, n, err)
		}
	}
}

// The second statement fails after its first row.
func TestErrorsNameTheirStep(t *testing.T) {
	db := pgtest.New(t).Pool()
	for state, sql := range map[string]string{"42601": `SELEC`, "22": `SELECT 1 / generate_series(-1, 0)`} {
		values, all := fetch.Values[int](t.Context(), db, "step", sql)
		each := fetch.Rows(t.Context(), db, "step", sql).Each([]any{new(int)}, func() error { return nil })
		for _, err := range []error{all, each} {
			if !pgerr.Is(err, state) || pgerr.Is(err, "55") || !strings.HasPrefix(err.Error(), "step: ") {
				t.Errorf("%s: got %v", sql, err)
			}
		}
		if values != nil {
			t.Errorf("%s: got a part of the rows: %v", sql, values)
		}
	}
}
