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
