package pgerr

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestFix(t *testing.T) {
	for _, tt := range []struct {
		err  error
		want string
	}{
		{&pgconn.PgError{Code: "42501"}, "lacks a privilege"},
		{&pgconn.PgError{Code: "42501", Routine: rowSecurity}, "row security"},
		{&pgconn.PgError{Code: "42501", Routine: "set_config_option"}, "RESET session_replication_role"},
		{fmt.Errorf("claim: %w", &pgconn.PgError{Code: "53100"}), "disk is full"},
		{&pgconn.PgError{Code: "23514"}, "constraint"},
		{&pgconn.PgError{Code: "P0001"}, "trigger"},
		{&pgconn.PgError{Code: "28000"}, "pg_hba.conf"},
		{&pgconn.PgError{Code: "XX000"}, ""},
		{errors.New("no route"), ""},
	} {
		if got := Fix(tt.err); !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%v: got %q, want %q", tt.err, got, tt.want)
		}
	}
}

// What the server says beside its message is kept, on one line and bounded.
func TestText(t *testing.T) {
	err := fmt.Errorf("claim: %w", &pgconn.PgError{Message: "no", Detail: "because\n  of this", Hint: strings.Repeat("é", 1000)})
	got := Text(err)
	if !strings.Contains(got, "; DETAIL: because of this; HINT: é") || len([]rune(got)) > 400 || strings.Contains(got, "\n") {
		t.Errorf("got %q", got)
	}
	attrs := fmt.Sprint(Attrs(err)...)
	if !strings.Contains(attrs, "because of this") {
		t.Errorf("got %s", attrs)
	}
}
