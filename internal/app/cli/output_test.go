package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/kit"
)

func TestTable(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	table := kit.Text{Writer: &b}.Table("A", "LONG")
	table.Row("xxxx", 1)
	table.Row("é", "a\tb\u202e")
	table.Print()
	if got, want := b.String(), "A     LONG\nxxxx  1\né     a�b�\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := kit.Short("äöüß", 3); got != "äö…" {
		t.Errorf("got %s", got)
	}
}
