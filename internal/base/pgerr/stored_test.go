package pgerr

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestStateIn(t *testing.T) {
	denied := &pgconn.PgError{Severity: "ERROR", Code: "42501", Message: "permission denied", Hint: "ask the owner"}
	locked := Locked("could not obtain lock")
	for _, tt := range []struct{ name, text, want string }{
		{"as pgx prints it", denied.Error(), "42501"},
		{"wrapped, with a hint", Text(fmt.Errorf("claim: %w", denied)), "42501"},
		{"with a letter", locked.Error(), "55P03"},
		{"the first of two", locked.Error() + "; " + denied.Error(), "55P03"},
		{"empty", "", ""},
		{"not the server's", "context deadline exceeded", ""},
		{"only mentioned", "look up SQLSTATE 42501 in the manual", ""},
		{"cut off", "ERROR: permission denied (SQLSTATE 425", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := StateIn(tt.text); got != tt.want {
				t.Errorf("StateIn(%q) = %q, want %q", tt.text, got, tt.want)
			}
		})
	}
}
