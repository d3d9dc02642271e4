package migrations

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// step is a numbered file of the folder history, or rollback.sql. The comment of package schema describes the format.
type step struct {
	Version int64
	Name    string
	// Additions are the transactions that run while the earlier functions, views and triggers are still in use.
	Additions []string
	// Before and After run in the transaction that replaces those objects.
	Before, After string
}

// steps returns the numbered steps, the oldest first. A version that has changed no table or data has none.
func steps() (all []step) {
	for _, file := range historyFiles() {
		s := parseStep(string(must(files.ReadFile(file))))
		s.Version, s.Name = splitName(file)
		all = append(all, s)
	}
	return all
}

// stepsAfter returns the steps that a database with the given version lacks.
func stepsAfter(version int64) []step {
	return slices.DeleteFunc(steps(), func(s step) bool { return s.Version <= version })
}

func historyFiles() []string { return must(fs.Glob(files, "history/*.sql")) }

// splitName returns 5 and "home" for history/0005_home.sql.
func splitName(file string) (version int64, name string) {
	number, name, _ := strings.Cut(strings.TrimSuffix(path.Base(file), ".sql"), "_")
	return must(strconv.ParseInt(number, 10, 64)), name
}

// Latest returns the version of this program's schema.
func Latest() int64 {
	all := historyFiles()
	version, _ := splitName(all[len(all)-1])
	return version
}

var (
	// alone matches a statement that can't run in a transaction.
	alone = regexp.MustCompile(`(?ms)^(?:(?:CREATE (?:UNIQUE )?|DROP )INDEX CONCURRENTLY .*?|DO \$batches\$.*?\$batches\$);$`)
	// concurrently matches the start of such a statement that has a form for transactions.
	concurrently = regexp.MustCompile(`^((?:CREATE (?:UNIQUE )?|DROP )INDEX) CONCURRENTLY\b`)
	commit       = regexp.MustCompile(`(?m)^COMMIT;$`)
)

func parseStep(text string) (s step) {
	text, s.After, _ = strings.Cut(text, "-- weir:after-objects\n")
	text, s.Before, _ = strings.Cut(text, "-- weir:before-objects\n")
	for _, transaction := range commit.Split(alone.ReplaceAllString(text, "COMMIT;\n$0\nCOMMIT;"), -1) {
		if strings.TrimSpace(comment.ReplaceAllString(transaction, "")) != "" {
			s.Additions = append(s.Additions, strings.TrimSpace(transaction))
		}
	}
	return s
}
