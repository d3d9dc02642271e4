package admin

import (
	"strings"
	"testing"
)

func TestCSVQuotesWhatSpreadsheetsSplit(t *testing.T) {
	var got strings.Builder
	row := []any{"x;=1+1", `a "b", c`, "=1", "plain"}
	err := export(&got, "csv", [][]any{row}, "a,b,c,d", func(cells []any) []any { return cells })
	if want := "a,b,c,d\n" + `"x;=1+1","a ""b"", c",'=1,plain` + "\n"; err != nil || got.String() != want {
		t.Errorf("got %q, %v; want %q", got.String(), err, want)
	}
}
