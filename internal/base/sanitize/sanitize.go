// Package sanitize makes texts from outside safe to show.
package sanitize

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line makes one line of s that can't move the cursor of a terminal: the texts of items come from outside.
func Line(s string) string {
	return strings.Map(func(r rune) rune {
		if r == utf8.RuneError || unicode.IsControl(r) || unicode.Is(unicode.Cf, r) {
			return '�'
		}
		return r
	}, s)
}

// Printable returns s as one line of at most n characters. Characters that don't print become spaces: line ends, NUL,
// which Postgres refuses, and marks that reverse the text after them on a terminal.
func Printable(s string, n int) string {
	printable := strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s, "�"))
	runes := []rune(strings.TrimSpace(printable))
	return strings.TrimSpace(string(runes[:min(n, len(runes))]))
}
