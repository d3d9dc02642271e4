package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Docs are the statements that users copy from the documentation, and that make chaos runs. The checker extracts them,
// so it always checks the current text.
type Docs struct {
	insert string // README.md: $1 the tenant, $2 the subject_ref, $3 the payload
	roles  string // docs/roles.md, "Privileges": the roles
	grants string // and what they may do
}

// enqueue is the other documented way to write, with the same parameters.
const enqueue = `SELECT weir.enqueue($1, $2, 'live', '1', $3)`

// examples are the values in README's INSERT, and their replacements here.
var examples = []struct {
	value *regexp.Regexp
	here  string
}{
	{regexp.MustCompile(`'acme'`), "$1"},
	{regexp.MustCompile(`'usage:[^']*' \|\| hour`), "$2"},
	{regexp.MustCompile(`'(live|test)'`), "'live'"},
	{regexp.MustCompile(`jsonb_build_object\(.*, hour\)`), "$3"},
}

func readDocs(root string) (d Docs, err error) {
	if d.insert, err = block(filepath.Join(root, "README.md"), "INSERT INTO weir.outbox"); err != nil {
		return d, err
	}
	for _, e := range examples {
		if !e.value.MatchString(d.insert) {
			return d, fmt.Errorf("the INSERT of README.md no longer contains %s: update the checker", e.value)
		}
		d.insert = e.value.ReplaceAllLiteralString(d.insert, e.here)
	}
	privileges, err := block(filepath.Join(root, "docs", "roles.md"), "CREATE ROLE weir_relay")
	text := regexp.MustCompile(`--[^\n]*`).ReplaceAllString(strings.ReplaceAll(privileges, "'…'", "'"+password+"'"), "")
	app := regexp.MustCompile(`\bapp\b`)
	for statement := range strings.SplitAfterSeq(text, ";") {
		statement = strings.TrimSpace(statement)
		to := &d.grants
		if strings.HasPrefix(statement, "CREATE ROLE") {
			to = &d.roles
		}
		// There are two producers: app may only INSERT; billing also has what weir.enqueue() needs.
		if !app.MatchString(statement) || !strings.HasPrefix(statement, "GRANT SELECT") && !strings.HasPrefix(statement, "GRANT EXECUTE") {
			*to += statement + "\n"
		}
		if app.MatchString(statement) {
			*to += app.ReplaceAllString(statement, "billing") + "\n"
		}
	}
	return d, err
}

// block returns the first SQL example of a document that contains text.
func block(path, text string) (string, error) {
	document, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	for _, part := range strings.Split(string(document), "```sql\n")[1:] {
		if example, _, _ := strings.Cut(part, "```"); strings.Contains(example, text) {
			return example, nil
		}
	}
	return "", fmt.Errorf("%s no longer has an SQL example with %q", path, text)
}
