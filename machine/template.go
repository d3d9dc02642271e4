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

// The statements that claim and settle items are templates in the folder sql. Read claim.sql and accept.sql first: they
// run in psql unchanged. A template consists of named parts, and adds three things to SQL:
//
//	:name                     a parameter of the statement; if there is no such parameter, the part with that name
//	-- part: name             begins a part, which ends where the next part begins
//	-- part: name when gaps   begins another text for that part, used if the variant meets the condition "gaps"
//
// A part expands to nothing if all its texts have conditions and none is met. A whole file is a part too, named like
// the file. Comments and psql's \set lines aren't sent to Postgres.
//
//go:embed sql/*.sql
var templateFiles embed.FS

// variant has the conditions that select among the texts of each part. The zero variant gives the plain statement.
type variant struct {
	order      Order
	gaps       bool // the database's history has gaps: Home.Gaps
	lost       bool // the database may have lost commits: Home.Lost
	others     bool // other relays can send other items: Claimer.Others
	mapping    bool // the claim stores the id of a Mapping
	bills      bool // Claimer.Bills
	bookmark   bool // searches begin at a bookmark
	routes     bool // the claim stores a Route
	lostRoutes bool // lost commits may have chosen routes: see route.go
	overflow   bool // Routing.Overflow
	enqueued   bool // the claim takes what the statement before it has enqueued
	rest       bool // a scan of a PerKey or PerSource lane starts at Claimer.HeadsEnd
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

// statementText is an expanded statement. used has, for $1, $2 and so on, the index in the caller's list of parameters.
type statementText struct {
	sql  string
	used []int
}

// statementTexts caches the statementText of each statementKey.
var statementTexts sync.Map

// statement returns the SQL of a part, and its arguments. The parameters that the SQL uses become $1, $2 and so on, and
// the others are dropped. All calls with the same part and variant must pass the same parameter names in the same
// order.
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

// expand returns the SQL of a part, with the parts that it names filled in. values has the SQL to put in for each
// parameter.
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
	sql = endOfLine.ReplaceAllString(sql, "\n") // removes the lines that have become empty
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
