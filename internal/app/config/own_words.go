package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

var (
	joinedWords = regexp.MustCompile(`^[a-z]+([_.-][a-z]+)*$`)
	plainWord   = regexp.MustCompile(`[a-z]+`)
)

// OwnWords reports whether a text is a name of only such words as weir publishes: in the reference of its settings, in
// their old names, or in more. Such a name, as refund or usage.merge_after, is no secret wherever it was typed.
func OwnWords(text string, more ...string) bool {
	if !joinedWords.MatchString(text) {
		return false
	}
	published := strings.Join(slices.AppendSeq(slices.Concat(more, []string{reference}), maps.Keys(oldNames)), " ")
	own := plainWord.FindAllString(strings.ToLower(published), -1)
	return !slices.ContainsFunc(plainWord.FindAllString(text, -1), func(word string) bool { return !slices.Contains(own, word) })
}
