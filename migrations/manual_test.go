package migrations_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func page(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	succeeds(t, err)
	return string(text)
}

var (
	sqlBlock    = regexp.MustCompile("(?ms)^```sql\n(.*?)^```$")
	writesUsage = regexp.MustCompile(`INSERT INTO weir\.(outbox|usage|new_\w+)\b|weir\.(enqueue|record_usage|record_events)\(`)
)

// billSQL sums up what would be sent. A level that is recorded again is the same level.
const billSQL = `
SELECT concat_ws(' ', (SELECT count(*) FROM weir.items), (SELECT sum(value) FROM weir.usage WHERE key IS NULL),
                 (SELECT count(DISTINCT (key, value)) FROM weir.usage WHERE key IS NOT NULL))`

// Whoever runs an example of the README or the manual twice gets no error, and bills once.
func TestExamplesAreSafeToRunTwice(t *testing.T) {
	t.Parallel()
	paths := []string{"../README.md"}
	for _, folder := range []string{"../docs", "../examples"} {
		succeeds(t, filepath.WalkDir(folder, func(path string, _ fs.DirEntry, err error) error {
			if filepath.Ext(path) == ".md" {
				paths = append(paths, path)
			}
			return err
		}))
	}
	var tried, exempt int
	for _, path := range paths {
		var db *pgtest.DB
		for _, block := range sqlBlock.FindAllStringSubmatch(page(t, path), -1) {
			sql := strings.ReplaceAll(block[1], "'TIME'", "'2026-03-01T14:00:00Z'")
			if !writesUsage.MatchString(sql) || strings.Contains(sql, "CREATE FUNCTION") {
				continue
			}
			if strings.Contains(sql, "-- each run is a new event") {
				exempt++
				continue
			}
			if db == nil {
				db = pgtest.Migrated(t)
			}
			tried++
			db.Exec(t, sql)
			first := one[string](t, db, billSQL)
			_, err := db.Pool().Exec(t.Context(), sql)
			if second := one[string](t, db, billSQL); err != nil || second != first {
				t.Errorf("%s: the second run gives %v, and %q after %q:\n%s", path, err, second, first, sql)
			}
		}
	}
	// The plain INSERT of raw usage, the cap and the order of changes are about events without an id.
	if tried < 20 || exempt > 3 {
		t.Errorf("tried %d examples, and %d say that each run is a new event", tried, exempt)
	}
}
