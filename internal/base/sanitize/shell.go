package sanitize

import (
	"fmt"
	"regexp"
	"strings"
)

// plain matches the words that no shell changes. zsh expands one that begins with =.
var plain = regexp.MustCompile(`^[A-Za-z0-9_./:,@%+-][A-Za-z0-9_./:=,@%+-]*$`)

// Argument writes text as one word that a POSIX shell reads back. Use it for each text from outside in a command that
// weir prints: in Go's own quotes, a shell would expand $name.
//
// Messages are changed on their way to a person: they become one line without hidden characters, and backticks mark
// code. So a text with such characters is written as a call of printf. A shell drops newlines at its end.
func Argument(text string) string {
	switch {
	case plain.MatchString(text):
		return text
	case Line(text) != text, strings.Contains(text, "`"), strings.Contains(text, "  "):
		return `"$(printf '` + printfFormat(text) + `')"`
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// printfFormat returns a format for printf that prints text, with octal escapes for all but harmless ASCII.
func printfFormat(text string) string {
	var format strings.Builder
	for i, c := range []byte(text) {
		special := c < ' ' || c > '~' || strings.IndexByte("`'\"\\%!", c) >= 0
		isFlag := i == 0 && c == '-'
		isSecondSpace := i > 0 && c == ' ' && text[i-1] == ' '
		if special || isFlag || isSecondSpace {
			fmt.Fprintf(&format, `\%03o`, c)
		} else {
			format.WriteByte(c)
		}
	}
	return format.String()
}
