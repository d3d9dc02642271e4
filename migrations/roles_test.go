package migrations_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// Many tests take their roles from docs/roles.md, so they test what weir migrate roles grants.
func TestPageQuotesTheGrants(t *testing.T) {
	const file, mark = "../docs/roles.md", "-- what weir migrate roles --producer app grants\n\n"
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(page), mark)
	got, after, found := strings.Cut(rest, "```")
	want := strings.ReplaceAll(migrations.Roles{Producer: "app"}.SQL(), `"`, "")
	if *update && found {
		got, err = want, os.WriteFile(file, []byte(before+mark+want+"```"+after), 0o644)
	}
	if err != nil || got != want {
		t.Errorf("%s doesn't quote grants.txt: change that one, and run this test and then TestPrivilegesAreListed with -update (%v)", file, err)
	}
}

func TestEveryTableHasItsGrants(t *testing.T) {
	grants := regexp.MustCompile(`--.*`).ReplaceAllString(migrations.Roles{}.SQL(), "")
	for _, table := range one[[]string](t, pgtest.Migrated(t), `
SELECT array_agg(relname::text) FROM pg_class WHERE relnamespace = 'weir'::regnamespace AND relkind IN ('r', 'p') AND NOT relispartition`) {
		if !regexp.MustCompile(`\bweir\.` + table + `\b`).MatchString(grants) {
			t.Errorf("grants.txt doesn't say who may do what with weir.%s", table)
		}
	}
}
