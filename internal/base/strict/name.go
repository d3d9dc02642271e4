package strict

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// hidden lists the characters that no name may contain: controls, formats and others that are invisible,
// spaces other than U+0020, and U+FFFD, which replaces a character that a decoder has lost. They could make two items
// of names that look the same, or one item of two names.
//
// weir.flaw() in the schema has the same list. It is spelled out so that no release of Unicode changes it.
var hidden = &unicode.RangeTable{
	R16: []unicode.Range16{
		{0x0000, 0x001f, 1}, {0x007f, 0x00a0, 1}, {0x00ad, 0x00ad, 1}, {0x034f, 0x034f, 1}, {0x0600, 0x0605, 1},
		{0x061c, 0x061c, 1}, {0x06dd, 0x06dd, 1}, {0x070f, 0x070f, 1}, {0x0890, 0x0891, 1}, {0x08e2, 0x08e2, 1},
		{0x115f, 0x1160, 1}, {0x1680, 0x1680, 1}, {0x17b4, 0x17b5, 1}, {0x180b, 0x180f, 1}, {0x2000, 0x200f, 1},
		{0x2028, 0x202f, 1}, {0x205f, 0x206f, 1}, {0x2800, 0x2800, 1}, {0x3000, 0x3000, 1}, {0x3164, 0x3164, 1},
		{0xfe00, 0xfe0f, 1}, {0xfeff, 0xfeff, 1}, {0xffa0, 0xffa0, 1}, {0xfff0, 0xffff, 1},
	},
	R32: []unicode.Range32{
		{0x110bd, 0x110bd, 1}, {0x110cd, 0x110cd, 1}, {0x13430, 0x1343f, 1}, {0x1bca0, 0x1bca3, 1},
		{0x1d173, 0x1d17a, 1}, {0xe0000, 0xe0fff, 1},
	},
	LatinOffset: 3,
}

// Flaw returns why text can't name anything, or "".
func Flaw(text string) string {
	if !utf8.ValidString(text) {
		return "is not valid UTF-8"
	}
	characters := 0
	for _, r := range text {
		characters++
		if unicode.Is(hidden, r) {
			return fmt.Sprintf("contains %U at character %d, which is invisible or looks like another character", r, characters)
		}
	}
	switch {
	case strings.HasPrefix(text, " "):
		return "begins with a space"
	case strings.HasSuffix(text, " "):
		return "ends with a space"
	case !norm.NFC.IsNormalString(text):
		return "isn't in Unicode normal form C"
	}
	return ""
}
