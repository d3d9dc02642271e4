package cli

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/config"
)

// alike groups what several databases say, so that the output for 1,000 is hardly longer than for two.
type alike[T any] struct {
	groups []*similar[T] // in the order in which they first appeared
	byKey  map[string]*similar[T]
}

// similar is what the first of some databases says, and the others in much the same words.
type similar[T any] struct {
	first  T
	labels []string
}

func (a *alike[T]) add(key, label string, said T) {
	g := a.byKey[key]
	if g != nil && slices.Contains(g.labels, label) { // a database's own messages never stand for each other
		a.add(key+"+", label, said)
		return
	}
	if g == nil {
		if a.byKey == nil {
			a.byKey = map[string]*similar[T]{}
		}
		g = &similar[T]{first: said}
		a.byKey[key], a.groups = g, append(a.groups, g)
	}
	g.labels = append(g.labels, label)
}

func (s *similar[T]) printOthers(w io.Writer, indent string) {
	if others := s.labels[1:]; len(others) > 0 {
		fmt.Fprintf(w, "%sLikewise in %s: --database LABEL shows each.\n", indent, config.Some(others))
	}
}

var (
	word   = regexp.MustCompile(`[\w.-]+`)
	amount = regexp.MustCompile(`#( (k|[KMGT]i?)?B\b)?`)
)

// shape returns a message without the words that differ between databases with the same problem: those with a digit or the label.
func shape(label, text string) string {
	text = word.ReplaceAllStringFunc(text, func(w string) string {
		parts := "_" + strings.ReplaceAll(w, ".", "_") + "_"
		if strings.ContainsAny(w, "0123456789") || strings.Contains(parts, "_"+label+"_") {
			return "#"
		}
		return w
	})
	return amount.ReplaceAllString(text, "#")
}

// which names some of n databases.
func which(labels []string, n int) string {
	if len(labels) == n {
		return fmt.Sprintf("all %d databases", n)
	}
	return config.Some(labels)
}
