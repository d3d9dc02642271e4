package config

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// This file handles the characters that both YAML and SQL use. YAML takes # for the start of a comment, and removes the
// quotes around a value. A setting that holds SQL has the tag form:"sql".

// hashOperator matches #> and #>>. It matches #- and hstore's #= only before an operand, since comments begin so too.
const hashOperator = `#>>?(?:[^>]|$)|#[-=]\s*(?:['($]|(?i:array)\s*\[|[\w.]+[(\[]|[eE]'|[\w.]+::)`

var (
	beginsWithOperator = regexp.MustCompile(`^(?:` + hashOperator + `)`)
	// breaksYAML matches a value with such an operator, or one that goes on after its closing quote.
	breaksYAML = regexp.MustCompile(`^[^#]*\w: +(?:[^"'#][^#]*(?:` + hashOperator + `)|(?:'[^']*'|"[^"]*") *[^\s,}'#])`)
	lineBreak  = regexp.MustCompile(`\r\n|[\r\n\x{85}\x{2028}\x{2029}]`)
	// quotedSQL matches a text, a name in quotes, or a comment.
	quotedSQL = regexp.MustCompile(`\b[eE]'(?:\\.|[^'\\])*'|'[^']*'|"[^"]*"|\$\w*\$.*?\$\w*\$|/\*.*?\*/|--.*`)
	// bareText matches a value that may be meant as a text, such as acme or order.created.
	bareText = regexp.MustCompile(`^[\pL\d_]+(?:[ .:/@-][\pL\d_]+)*$`)
	wordPart = regexp.MustCompile(`[\pL\d_]+`)
)

func (l *leaf) holdsSQL() bool { return l.field.Tag.Get("form") == "sql" }

func (l *leaf) key() string { return l.field.Tag.Get("yaml") }

// sourceLines returns a file's lines as YAML counts them. A byte order mark may announce UTF-16.
func sourceLines(text []byte) []string {
	decoded, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), text) // YAML reports what can't be decoded
	return lineBreak.Split(string(decoded), -1)
}

// truncatedSQL returns a problem if YAML has taken a part of a setting's SQL for a comment, and otherwise "".
func (r *reader) truncatedSQL(l *leaf, n *yaml.Node) string {
	n = resolved(n)
	if !l.holdsSQL() || n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0 {
		return ""
	}
	comment := r.commentAfter(n)
	sql := n.Value
	if n.Style&yaml.DoubleQuotedStyle != 0 && bareText.MatchString(sql) {
		sql = `"` + sql + `"` // as in "Payload" #>> '{id}'
	}
	if comment == "" || !continuesSQL(sql, comment) {
		return ""
	}
	whole := withoutComment(sql + " " + comment)
	return fmt.Sprintf("YAML takes # for the start of a comment, which leaves only %s. Put the SQL in quotes: %s: %s",
		n.Value, l.key(), strconv.Quote(whole))
}

// commentAfter returns the comment that ends a value, or "". It may also stand on the next line, indented like a
// continuation. The parser's own comments don't serve, since it attaches some to other nodes.
func (r *reader) commentAfter(n *yaml.Node) string {
	first := r.lines[n.Line-1]
	beforeValue := string([]rune(first)[:n.Column-1])
	source := strings.Join(r.lines[n.Line-1:], "\n")[len(beforeValue):]
	ownHashes := strings.Count(n.Value, "#")
	parts := strings.SplitN(source, "#", ownHashes+2)
	if len(parts) < ownHashes+2 {
		return ""
	}
	written := strings.Join(parts[:ownHashes+1], "#")
	var values []string
	err := yaml.Unmarshal([]byte("- "+strings.ReplaceAll(written, "\n", "\n  ")), &values)
	if err != nil || len(values) != 1 || values[0] != n.Value {
		return "" // more than the value stands before the comment
	}
	lastLine := written[strings.LastIndex(written, "\n")+1:]
	if strings.TrimSpace(lastLine) == "" {
		keyIndent := min(len(first)-len(strings.TrimLeft(first, " ")), len(beforeValue)-1)
		if len(lastLine) <= keyIndent {
			return ""
		}
	}
	comment, _, _ := strings.Cut(parts[ownHashes+1], "\n")
	return "#" + comment
}

// continuesSQL reports whether what YAML takes for a comment belongs to the SQL before it.
func continuesSQL(sql, comment string) bool {
	return beginsWithOperator.MatchString(comment) || isUnclosed(sql) && !isUnclosed(withoutComment(sql+" "+comment))
}

// isUnclosed reports whether SQL ends inside quotes or parentheses.
func isUnclosed(sql string) bool {
	rest := quotedSQL.ReplaceAllString(sql, "")
	return strings.ContainsAny(rest, `'"`) || strings.Count(rest, "(") > strings.Count(rest, ")")
}

// withoutComment removes an ordinary YAML comment from the end of a line of SQL.
func withoutComment(line string) string {
	for i := range line {
		if strings.HasPrefix(line[i:], " #") && !beginsWithOperator.MatchString(line[i+1:]) && !isUnclosed(line[:i]) {
			return strings.TrimSpace(line[:i])
		}
	}
	return strings.TrimSpace(line)
}

// quotingHint returns the end of a syntax error's message if SQL may have caused it, and otherwise "". It quotes nothing
// of the file, since nobody knows yet which values are secret.
func (r *reader) quotingHint() string {
	for i, line := range r.lines {
		if breaksYAML.MatchString(line) {
			return fmt.Sprintf(`. If line %d has SQL, put all of it in double quotes, as in "'order:' || (payload #>> '{id}')"`, i+1)
		}
	}
	return ""
}

// ExplainQuotes adds what to type in YAML to the database's refusal of a setting's SQL, if that SQL may have lost its
// quotes. It returns other errors as they are.
func (c *Config) ExplainQuotes(refusal error) error {
	if refusal == nil {
		return nil
	}
	// weir's SQL functions raise only a text, which begins with the path of the setting or of its entry.
	path, message, _ := strings.Cut(refusal.Error(), ": ")
	for _, l := range c.settings {
		if !l.holdsSQL() || l.from.Kind != "file" || !strings.HasPrefix(l.path+".", path+".") {
			continue
		}
		value := l.value.String()
		if !bareText.MatchString(value) || !l.mayBeText() {
			continue
		}
		named := strings.Contains(message, `"`+strings.ToLower(wordPart.FindString(value))+`"`)
		if l.path != path && !named {
			continue
		}
		advice := fmt.Sprintf(`YAML removes the outer quotes, so for a text write %s: "'%s'"`, l.key(), value)
		if value != strings.ToLower(value) {
			advice += fmt.Sprintf(`, and for a column with capitals %s: '"%s"'`, l.key(), value)
		}
		return fmt.Errorf("%w. %s", refusal, advice)
	}
	return refusal
}

// warnSQL warns of the one likely text that is valid SQL without its quotes.
func (c *Config) warnSQL(warn warner) {
	for _, l := range c.settings {
		if l.holdsSQL() && strings.EqualFold(l.value.String(), "user") {
			warn(l.path, `in SQL, %[1]s means the name of the current database role: in YAML, write "'%[1]s'" for a text, `+
				`or '"%[1]s"' for a column`,
				l.value.String())
		}
	}
}

// mayBeText reports whether a constant text makes sense as a setting's SQL.
func (l *leaf) mayBeText() bool {
	switch l.key() {
	case "tenant", "tenant_key", "order_key", "key", "subject_kind", "subject_ref", "destination_account":
		return true
	}
	return false
}
