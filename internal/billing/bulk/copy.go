package bulk

import (
	"regexp"
	"strings"
)

// This file reads the text format of Postgres' COPY. See "File Formats" on the manual's page for COPY.

var (
	unescape = strings.NewReplacer(`\\`, `\`, `\b`, "\b", `\f`, "\f", `\n`, "\n", `\r`, "\r", `\t`, "\t", `\v`, "\v")
	// escapes matches a text that has backslashes, and only such as COPY writes.
	escapes = regexp.MustCompile(`^[^\\]*(\\[\\bfnrtv][^\\]*)+$`)
)

// unescaped returns the fields of a line whose separator is a tab. NULL is an empty field.
func unescaped(line string) []string {
	fields := strings.Split(line, "\t")
	for i, field := range fields {
		if field == `\N` {
			fields[i] = ""
		} else if strings.Contains(field, `\`) {
			fields[i] = unescape.Replace(field)
		}
	}
	return fields
}

// maybeEscaped returns a Doubt if a row between tabs means something else in the format of COPY.
func maybeEscaped(r row) error {
	for _, c := range r.cells {
		if strings.Contains(c.text, `\`) && escapes.MatchString(c.text) {
			return doubt("line %d: %s has a backslash: add --format copy if Postgres' COPY wrote the file as text, or --format csv to keep backslashes", r.line, c.name)
		}
	}
	return nil
}
