package schemafile

import (
	"fmt"
	"path"
	"regexp"
	"strings"
	"unicode"
)

const (
	width      = 120
	commentsAt = 76 // the column of comments beside a table's columns
)

// Format returns the files as they should be for the objects. The catalog doesn't know a function's subject, so
// each function stays in the folder that has its file. One without a file goes directly into functions.
func Format(migrations, files map[string]string, objects []Object) map[string]string {
	formatted := NewSource(migrations, files).Render(objects...)
	for file := range files {
		if path.Dir(path.Dir(file)) != "functions" {
			continue
		}
		unsorted := "functions/" + path.Base(file)
		if text, found := formatted[unsorted]; found {
			formatted[file] = text
			delete(formatted, unsorted)
		}
	}
	return formatted
}

// Render returns the text of each file.
func (s Source) Render(objects ...Object) map[string]string {
	files, longest := map[string]string{}, map[string]int{}
	for _, o := range objects {
		if _, name, _ := strings.Cut(o.Name, "."); o.Kind == "column" {
			longest[o.File] = max(longest[o.File], len(name))
		}
	}
	for i, o := range objects {
		key, indent, text := o.Kind+" "+o.Name, "", ""
		apart := files[o.File] != "" // an empty line comes first
		switch o.Kind {
		case "function":
			text = o.SQL
		case "view":
			text = s.views[key]
		case "end":
			text, apart = wrap("", o.SQL+";"), false
		case "column", "constraint":
			indent = "    "
			head, previous := indent, objects[i-1].Kind
			if _, name, _ := strings.Cut(o.Name, "."); o.Kind == "column" {
				head += fmt.Sprintf("%-*s ", longest[o.File], name)
			}
			if objects[i+1].Kind != "end" {
				o.SQL += ","
			}
			text, apart = wrap(head, o.SQL), previous != "table" && (previous != o.Kind || s.above[key] != "")
		default:
			text = wrap("", o.SQL)
		}
		if comment := s.beside[key]; comment != "" {
			first, _, _ := strings.Cut(text, "\n")
			text = fmt.Sprintf("%-*s -- %s%s", commentsAt, first, comment, text[len(first):])
		}
		if apart {
			files[o.File] += "\n"
		}
		for line := range strings.Lines(s.above[key]) {
			files[o.File] += indent + line
		}
		files[o.File] += text + "\n"
	}
	return files
}

var (
	word    = regexp.MustCompile(`(?:'[^']*'|[^\s'])+`)
	joint   = regexp.MustCompile(` (?:AND|OR|CHECK|WHERE|WHEN|FOR|EXECUTE)\b`) // where a line is best broken
	literal = regexp.MustCompile(`'(?:[^']|'')*'(?:::text\b(?:\[\])?)?`)
)

// wrap appends SQL as Postgres prints it to head, in lines that fit.
func wrap(head, sql string) string {
	sql = strings.ReplaceAll(literal.ReplaceAllStringFunc(sql, plain), "timestamp with time zone", "timestamptz")
	text, line := "", head
	for i, w := range word.FindAllString(sql, -1) {
		switch {
		case i == 0:
			line += w
		case len(line)+1+len(w) > width:
			at := len(line)
			if joints := joint.FindAllStringIndex(line, -1); len(joints) > 0 && !joint.MatchString(" "+w+" ") {
				if last := joints[len(joints)-1][0]; last > width/3 && strings.Count(line[last:], "'")%2 == 0 {
					at = last
				}
			}
			text, line = text+line[:at]+"\n", "       "+line[at:]+" "+w
		default:
			line += " " + w
		}
	}
	return text + line
}

// plain writes a literal without its cast to text, and its control characters as escapes.
func plain(literal string) string {
	literal = strings.TrimSuffix(literal, "::text")
	invisible := func(r rune) bool { return !unicode.IsPrint(r) }
	if !strings.ContainsFunc(literal, invisible) {
		return literal
	}
	escaped := "E"
	for _, r := range strings.ReplaceAll(literal, `\`, `\\`) {
		if invisible(r) && r <= 0xffff {
			escaped += fmt.Sprintf(`\u%04x`, r)
		} else {
			escaped += string(r)
		}
	}
	return escaped
}
