package migrations_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// columnsSQL describes each column of the relation $1 in the manual's words. With $2, it adds the default.
const columnsSQL = `
SELECT array_agg(concat_ws(' | ', column_name, replace(data_type, 'timestamp with time zone', 'timestamptz'),
       CASE WHEN NOT $2 THEN NULL
            WHEN is_identity = 'YES' OR column_name = 'identity' OR column_default = 'clock_timestamp()' THEN 'set by weir'
            WHEN column_default IS NOT NULL THEN replace(column_default, '::text', '')
            WHEN is_nullable = 'YES' THEN 'NULL'
            ELSE 'required' END))
  FROM information_schema.columns
 WHERE table_schema = 'weir' AND table_name = $1`

// The manual lists exactly the columns of weir.outbox and weir.items, with their types and defaults.
func TestManualListsTheColumns(t *testing.T) {
	text, err := os.ReadFile("../docs/reference/schema.md")
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	db := pgtest.Migrated(t)
	compare := func(relation string, withDefaults bool, listed []string) {
		t.Helper()
		var actual []string
		if err := db.Pool().QueryRow(t.Context(), columnsSQL, relation, withDefaults).Scan(&actual); err != nil {
			t.Fatal(err)
		}
		slices.Sort(actual)
		slices.Sort(listed)
		listed = slices.Compact(listed)
		if !slices.Equal(listed, actual) {
			t.Errorf("weir.%s has\n%q\nand schema.md lists\n%q", relation, actual, listed)
		}
	}
	compare("outbox", true, listedColumns(page, "weir.outbox", 3))

	inherited := slices.DeleteFunc(listedColumns(page, "weir.outbox", 2), func(column string) bool {
		return column == "identity | bytea" || column == "due_at | timestamptz" || column == "row_created_at | timestamptz"
	})
	compare("items", false, append(inherited, listedColumns(page, "weir.items", 2)...))

	db.Exec(t, `SELECT weir.enqueue('acme', 'a', 'test', '1', '{}', exporter => 'events', quarantine_reason => 'needs_review')`)
	query := regexp.MustCompile(`(?m)^SELECT [^;]*`).FindString(page)
	if got := one[string](t, db, `SELECT reason FROM (`+query+`) waiting`); got != "needs_review" {
		t.Errorf("the page's query gives the reason %q", got)
	}
}

// listedColumns returns the first cells of each row of the table under a heading.
func listedColumns(page, heading string, cells int) []string {
	_, section, _ := strings.Cut(page, "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var rows []string
	for line := range strings.Lines(section) {
		if row, ok := strings.CutPrefix(line, "| `"); ok {
			all := strings.Split(strings.ReplaceAll(row, "`", ""), " | ")
			rows = append(rows, strings.Join(all[:cells], " | "))
		}
	}
	return rows
}
