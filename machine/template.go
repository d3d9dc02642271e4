package machine

import (
	"embed"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"sync"
)

// The claims and settles are templates in the folder sql. Begin with claim.sql and accept.sql, which run in psql as they
// stand. A template has three things besides SQL:
//
//	:name                     a parameter of the statement, or else the part with that name
//	-- part: name             begins a part, which ends where the next one begins
//	-- part: name when gaps   begins the text that the part has instead, if the variant meets that condition
//
// A part is empty if it only has texts for conditions that aren't met. A whole file is a part too, under the file's name.
// Comments and psql's \set lines don't reach Postgres.
//
//go:embed sql/*.sql
var templateFiles embed.FS

// variant selects the texts of the parts. The zero variant is the plain statement.
type variant struct {
	order      Order
	gaps       bool // the database's history has gaps: Home.Gaps
	lost       bool // it may have lost commits: Home.Lost
	others     bool // other relays can send other items: Claimer.Others
	mapping    bool // the claim notes a Mapping
	bills      bool // Claimer.Bills
	bookmark   bool // searches begin at a bookmark
	routes     bool // the claim stores a Route
	lostRoutes bool // a lost history may have chosen routes
	overflow   bool // Routing.Overflow
	enqueued   bool // the claim takes what the statement before it has enqueued
	rest       bool // a scan by lines leaves out the items below Claimer.HeadsEnd
}

// meets reports whether the variant meets a condition that follows "when" in a template.
func (v variant) meets(condition string) bool {
	switch condition {
	case string(PerKey), string(PerSource), string(StopTheLine):
		return v.order == Order(condition)
	case "lines":
		return v.order.hasLines()
	case "gaps":
		return v.gaps
	case "lost":
		return v.lost
	case "others":
		return v.others
	case "mapping":
		return v.mapping
	case "bills":
		return v.bills
	case "routes":
		return v.routes
	case "lost_routes":
		return v.lostRoutes
	case "overflow":
		return v.overflow
	case "bookmark":
		return v.bookmark
	case "enqueued":
		return v.enqueued
	case "rest":
		return v.rest
	}
	panic("machine: a template has the unknown condition " + condition)
}

// parameter is the value of a statement's :name.
type parameter struct {
	name  string
	value any
}

// statementKey identifies the text of a statement.
type statementKey struct {
	part    string
	variant variant
}

// statementText is the SQL of a statement, and the places of the parameters that it uses among all that it is given.
type statementText struct {
	sql  string
	used []int
}

// statementTexts has the statementText of each statementKey that has been used.
var statementTexts sync.Map

// statement returns the SQL of a part, and the arguments for it. The parameters that it uses become $1, $2 and so on.
// Their names and their order must be the same in all calls with the same part and variant.
func statement(part string, v variant, parameters []parameter) (sql string, args []any) {
	key := statementKey{part: part, variant: v}
	stored, known := statementTexts.Load(key)
	if !known {
		stored = newStatementText(key, parameters)
		statementTexts.Store(key, stored)
	}
	text := stored.(statementText)
	return text.sql, column(text.used, func(i *int) any { return parameters[*i].value })
}

func newStatementText(key statementKey, parameters []parameter) statementText {
	marks := map[string]string{}
	for _, p := range parameters {
		marks[p.name] = "${" + p.name + "}"
	}
	text := statementText{sql: expand(key.part, key.variant, marks)}
	for i, p := range parameters {
		if strings.Contains(text.sql, marks[p.name]) {
			text.used = append(text.used, i)
			text.sql = strings.ReplaceAll(text.sql, marks[p.name], fmt.Sprint("$", len(text.used)))
		}
	}
	return text
}

var (
	partHeading = regexp.MustCompile(`(?m)^-- part: (\w+)(?: when (\w+))?$`)
	// templateToken also matches literals and casts, so that nothing in them is taken for a comment or a name.
	templateToken = regexp.MustCompile(`'[^']*'|::\w+|--.*|\\set .*|:\w+`)
	endOfLine     = regexp.MustCompile(`\s*\n`)
)

// expand returns the SQL of a part. values has the SQL of its parameters.
func expand(name string, v variant, values map[string]string) string {
	p, exists := templateParts[name]
	if !exists {
		panic("machine: a template uses :" + name + ", which is neither a parameter nor a part")
	}
	sql := templateToken.ReplaceAllStringFunc(p.textFor(v), func(token string) string {
		switch {
		case strings.HasPrefix(token, "'"), strings.HasPrefix(token, "::"):
			return token
		case strings.HasPrefix(token, ":"):
			if value, isParameter := values[token[1:]]; isParameter {
				return value
			}
			return expand(token[1:], v, values)
		}
		return ""
	})
	sql = endOfLine.ReplaceAllString(sql, "\n") // without the lines that have become empty
	return strings.Trim(sql, " \n;")
}

// templatePart has the texts of a part by their conditions. The text without a condition is under "".
type templatePart map[string]string

func (p templatePart) textFor(v variant) string {
	for condition, text := range p {
		if condition != "" && v.meets(condition) { // the conditions of one part exclude each other
			return text
		}
	}
	return p[""]
}

// templateParts has the parts of all templates by their names.
var templateParts = readTemplates()

func readTemplates() map[string]templatePart {
	parts := map[string]templatePart{}
	files, _ := fs.Glob(templateFiles, "sql/*.sql") // embedded files can always be read
	for _, file := range files {
		content, _ := templateFiles.ReadFile(file)
		whole := string(content)
		parts[path.Base(file)] = templatePart{"": whole}

		texts := partHeading.Split(whole, -1)[1:]
		for i, heading := range partHeading.FindAllStringSubmatch(whole, -1) {
			name, condition := heading[1], heading[2]
			if parts[name] == nil {
				parts[name] = templatePart{}
			}
			if _, taken := parts[name][condition]; taken {
				panic("machine: two templates have " + heading[0])
			}
			parts[name][condition] = texts[i]
		}
	}
	return parts
}
