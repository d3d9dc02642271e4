package migrations

import (
	"regexp"
	"slices"
	"testing"
)

// The exceptions that a refusal prints are all of the schema's tables that can be published, however a migration spells
// their creation.
func TestTablesAfterFindsEveryLoggedTable(t *testing.T) {
	parts, err := created()
	if err != nil {
		t.Fatal(err)
	}
	logged := regexp.MustCompile(`^ALTER TABLE (\S+) SET LOGGED$`)
	var want []string
	for _, p := range parts {
		if match := logged.FindStringSubmatch(p.Name); match != nil {
			want = append(want, match[1])
		}
	}
	got := tablesAfter(0)
	slices.Sort(got)
	slices.Sort(want)
	if len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}
