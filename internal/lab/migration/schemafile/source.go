package schemafile

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Source is what SQL files say and the catalog doesn't. Its keys are a kind and a name, as in "column outbox.id".
type Source struct {
	above, beside map[string]string // comments
	views         map[string]string // their queries, which each version of Postgres prints in its own way
}

var (
	bodies     = regexp.MustCompile(`(?s)\$\$.*?\$\$|\$function\$.*?\$function\$|\$procedure\$.*?\$procedure\$`)
	createView = regexp.MustCompile(`(?ms)^CREATE (?:OR REPLACE )?VIEW weir\.(\w+)(.*?;)$`)
	onTable    = regexp.MustCompile(`^(?:CREATE|ALTER) (?:UNLOGGED )?TABLE (?:IF NOT EXISTS )?weir\.(\w+)`)
	// The first pattern that matches a line gives its key. TABLE stands for the table of the statement.
	definitions = []struct {
		line *regexp.Regexp
		key  string
	}{
		{regexp.MustCompile(`^CREATE (?:UNLOGGED )?TABLE (?:IF NOT EXISTS )?weir\.(\w+)`), "table $1"},
		{regexp.MustCompile(`^CREATE (?:OR REPLACE )?(?:FUNCTION|PROCEDURE) weir\.(\w+)`), "function $1"},
		{regexp.MustCompile(`^CREATE (?:OR REPLACE )?VIEW weir\.(\w+)`), "view $1"},
		{regexp.MustCompile(`^CREATE (?:OR REPLACE )?TRIGGER (\w+) .*?ON weir\.(\w+)`), "trigger $2.$1"},
		{regexp.MustCompile(`^CREATE (?:UNIQUE )?INDEX (?:CONCURRENTLY )?(?:IF NOT EXISTS )?(\w+)`), "index $1"},
		{regexp.MustCompile(`^CREATE PUBLICATION (\w+)`), "publication $1"},
		{regexp.MustCompile(`(?:^ +|ADD )CONSTRAINT (\w+)`), "constraint $1"},
		{regexp.MustCompile(`ADD COLUMN (?:IF NOT EXISTS )?(\w+)`), "column TABLE.$1"},
		{regexp.MustCompile(`^    "?([a-z]\w*)"? `), "column TABLE.$1"},
	}
)

// read adds the comments of a file, or of a migration's Up section. They replace those that were read earlier.
func (s Source) read(sql string) {
	var table, above string
	for line := range strings.Lines(bodies.ReplaceAllString(sql, "")) {
		if text := strings.TrimSpace(line); strings.HasPrefix(text, "--") {
			if !strings.HasPrefix(text, "-- +goose") {
				above += text + "\n"
			}
			continue
		}
		if found := onTable.FindStringSubmatch(line); found != nil {
			table = found[1]
		}
		for _, d := range definitions {
			at := d.line.FindStringSubmatchIndex(line)
			if at == nil {
				continue
			}
			key := strings.Replace(string(d.line.ExpandString(nil, d.key, line, at)), "TABLE", table, 1)
			_, beside, _ := strings.Cut(strings.TrimSpace(line), " -- ")
			if above != "" || beside != "" {
				s.above[key], s.beside[key] = above, beside
			}
			break
		}
		above = ""
	}
}

// NewSource reads the comments and views of the migrations, and then the comments of the files.
func NewSource(migrations, files map[string]string) Source {
	s := Source{above: map[string]string{}, beside: map[string]string{}, views: map[string]string{}}
	for _, path := range slices.Sorted(maps.Keys(migrations)) {
		up, _, _ := strings.Cut(migrations[path], "-- +goose Down")
		s.read(up)
		s.ReadViews(up)
	}
	for _, text := range files {
		s.read(text)
	}
	return s
}

// ReadViews adds the views that sql creates. They replace those that were read earlier.
func (s Source) ReadViews(sql string) {
	for _, found := range createView.FindAllStringSubmatch(sql, -1) {
		s.views["view "+found[1]] = "CREATE VIEW weir." + found[1] + found[2]
	}
}

// View returns the statement that creates a view.
func (s Source) View(name string) string { return s.views["view "+name] }
