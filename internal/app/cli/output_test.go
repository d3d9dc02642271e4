package cli

import (
	"strings"
	"testing"
)

func TestTable(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	table(&b, []string{"A", "LONG"}, [][]string{{"xxxx", "1"}, {"é", "a\tb\u202e"}})
	if got, want := b.String(), "A     LONG\nxxxx  1\né     a�b�\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := short("äöüß", 3); got != "äö…" {
		t.Errorf("got %s", got)
	}
}
