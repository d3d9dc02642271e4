package accounts

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestAdviceNamesOneCause(t *testing.T) {
	causes := map[string]string{"42501": "migrate roles", "55P03": "transaction", "23514": "constraint", "P0001": "trigger"}
	for state, want := range causes {
		fix := combinationsFix((&pgconn.PgError{Code: state}).Error())
		for _, other := range causes {
			if strings.Contains(fix, other) != (other == want) {
				t.Errorf("want only %q, got %q", want, fix)
			}
		}
	}
}
