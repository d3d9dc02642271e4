package torture

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// The roles are those of docs/operate/roles.md, with the grants that it links to, and the schema's owner. None of them is a
// superuser; only the harness is.
const (
	ownerRole    = "weir_owner"
	relayRole    = "weir_relay"
	streamRole   = "weir_stream"
	producerRole = "app"
	inserterRole = "inserter" // a producer that may only INSERT

)

// pages are the statements that users copy from the documentation. The harness reads them there, so it always checks
// the current text.
type pages struct {
	roles  string // docs/operate/roles.md: creates the roles, once for a server
	grants string // migrations/grants.txt: gives them their privileges, in each database
	insert string // docs/guide/2-ways-in.md: $1 is the tenant, $2 the subject_ref, $3 the payload
}

// enqueueSQL is the other documented statement, with the parameters of pages.insert.
const enqueueSQL = `SELECT weir.enqueue($1, $2, 'live', '1', $3)`

// examples are the values in the manual's INSERT, and their replacements here.
var examples = map[string]string{
	`'acme'`:                      "$1",
	`'request:[^']*'`:             "$2",
	`'(live|test)'`:               "'live'",
	`jsonb_build_object\([^)]*\)`: "$3",
}

var (
	comment  = regexp.MustCompile(`--[^\n]*`)
	producer = regexp.MustCompile(`\b` + producerRole + `\b`)
)

func readPages(sources string) (p pages, err error) {
	if p.insert, err = block(filepath.Join(sources, "docs", "guide", "2-ways-in.md"), "INSERT INTO weir.outbox"); err != nil {
		return p, err
	}
	for pattern, here := range examples {
		value := regexp.MustCompile(pattern)
		if !value.MatchString(p.insert) {
			return p, fmt.Errorf("the INSERT of docs/guide/2-ways-in.md no longer contains %s: update the harness", pattern)
		}
		p.insert = value.ReplaceAllLiteralString(p.insert, here)
	}
	privileges, err := block(filepath.Join(sources, "docs", "operate", "roles.md"), "CREATE ROLE "+relayRole)
	if err != nil {
		return p, err
	}
	grants, err := os.ReadFile(filepath.Join(sources, "migrations", "grants.txt"))
	privileges += strings.ReplaceAll(string(grants), "TO weir_producer;", "TO "+producerRole+";")
	p.roles = "CREATE ROLE " + ownerRole + " LOGIN PASSWORD '" + stage.Password + "';"
	for statement := range strings.SplitAfterSeq(comment.ReplaceAllString(privileges, ""), ";") {
		statement = strings.TrimSpace(strings.ReplaceAll(statement, "'…'", "'"+stage.Password+"'"))
		if producer.MatchString(statement) && !strings.HasPrefix(statement, "GRANT SELECT") && !strings.HasPrefix(statement, "GRANT EXECUTE") {
			statement += producer.ReplaceAllString(statement, inserterRole)
		}
		if strings.HasPrefix(statement, "CREATE ROLE") {
			p.roles += statement
		} else {
			p.grants += statement
		}
	}
	p.roles += "GRANT " + inserterRole + " TO " + producerRole
	return p, err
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
