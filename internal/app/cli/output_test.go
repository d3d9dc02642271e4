package cli

import (
	"strings"
	"testing"
	"time"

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

// Values can't reach the terminal with their control characters, but the format keeps its own.
func TestSay(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	kit.Text{Writer: &b}.Say("%s\n%s %d", "a\x1b[2J\n", time.Unix(0, 0).In(time.FixedZone("", 3600)), 7)
	if got, want := b.String(), "a�[2J�\n1970-01-01T00:00:00Z 7\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
