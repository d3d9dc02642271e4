package setting

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/weir-relay/weir/internal/base/redact"
)

// Shown returns a value or an argument for a message, if it resembles a candidate. Anything else may be a secret that
// was pasted there, so Shown redacts it.
func Shown(got string, candidates []string) string {
	for _, c := range candidates {
		if 3*distance(strings.ToLower(got), strings.ToLower(c)) <= len(c) {
			return got
		}
	}
	return strings.Trim(redact.Quote(got), `"`)
}

// ShownName is Shown for a text that somebody has marked as a name: with -- before it, or with a colon or = behind it.
// A paste adds no such mark, so it is enough that the text is spelt like a name.
func ShownName(got string, candidates []string) string {
	if len(got) <= longestName && spelling.MatchString(got) && redact.Patterns(got) == got {
		return got
	}
	return Shown(got, candidates)
}

// A name has up to three words in lower case. Keys, passphrases and URLs are longer, or have other characters.
var spelling = regexp.MustCompile(`^[a-z]{1,12}([_.-][a-z]{1,12}){0,2}$`)

const longestName = 20

// DidYouMean returns a question that names what [Nearest] finds, or "".
func DidYouMean(got string, candidates []string) string {
	if near := Nearest(got, candidates); near != "" {
		return fmt.Sprintf("; did you mean %s?", near)
	}
	return ""
}

// Nearest returns the only candidate that differs from got just in capitals and separators, or else by typing errors.
// Otherwise it returns "". People obey a hint, and a name that is merely similar often means something else.
func Nearest(got string, candidates []string) string {
	typed := words(got)
	var same, mistyped []string
	for _, c := range candidates {
		meant := words(c)
		switch {
		case strings.Join(typed, "") == strings.Join(meant, ""):
			same = append(same, c)
		case slices.EqualFunc(typed, meant, mayMean):
			mistyped = append(mistyped, c)
		}
	}
	found := same
	if len(found) == 0 {
		found = mistyped
	}
	if found = slices.Compact(found); len(found) != 1 {
		return ""
	}
	return found[0]
}

// words splits a name into its runs of letters and digits, in lower case.
func words(name string) []string {
	return strings.FieldsFunc(strings.ToLower(name), func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r)
	})
}

// mayMean reports whether a word is the meant one, with one typing error at most. In these places one character makes
// another word: at the start (stop, top), in a word of two (uk, us), and beside digits (gpt4, gpt5).
func mayMean(typed, meant string) bool {
	if typed == meant {
		return true
	}
	if typed[0] != meant[0] || len(meant) < 3 || strings.ContainsFunc(typed+meant, unicode.IsDigit) {
		return false
	}
	return distance(typed, meant) == 1
}

// distance returns how many characters have to be changed, inserted, removed or swapped with their neighbour to turn a into b.
func distance(a, b string) int {
	s, t := []rune(a), []rune(b)
	before, last, row := make([]int, len(t)+1), make([]int, len(t)+1), make([]int, len(t)+1)
	for j := range row {
		row[j] = j
	}
	for i := range s {
		before, last, row = last, row, before
		row[0] = i + 1
		for j := range t {
			cost := 1
			if s[i] == t[j] {
				cost = 0
			}
			row[j+1] = min(last[j]+cost, last[j+1]+1, row[j]+1)
			if i > 0 && j > 0 && s[i] == t[j-1] && s[i-1] == t[j] {
				row[j+1] = min(row[j+1], before[j-1]+1)
			}
		}
	}
	return row[len(t)]
}
