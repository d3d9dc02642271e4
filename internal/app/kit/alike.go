package kit

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/config"
)

// Alike groups what several databases say, so that the output for 1,000 is hardly longer than for two.
type Alike[T any] struct {
	Groups []*Similar[T] // in the order in which they first appeared
}

// Similar is what the first of some databases says, and the others in much the same words.
type Similar[T any] struct {
	First  T
	Labels []string
	key    string
}

// Add notes what a database says. Equal keys make a group.
func (a *Alike[T]) Add(key, label string, said T) {
	for _, g := range a.Groups {
		if g.key == key && !slices.Contains(g.Labels, label) { // a database's own messages never stand for each other
			g.Labels = append(g.Labels, label)
			return
		}
	}
	a.Groups = append(a.Groups, &Similar[T]{First: said, Labels: []string{label}, key: key})
}

// PrintOthers names the databases besides the first.
func (s *Similar[T]) PrintOthers(w Text, indent string) {
	if others := s.Labels[1:]; len(others) > 0 {
		w.Say("%sLikewise in %s. To see one of these databases, add --database LABEL.", indent, config.Some(others))
	}
}

var (
	word   = regexp.MustCompile(`[\w.-]+`)
	amount = regexp.MustCompile(`#( (k|[KMGT]i?)?B\b)?`)
)

// Shape returns a message without the words that differ between databases with the same problem: those with a digit or the label.
func Shape(label, text string) string {
	text = word.ReplaceAllStringFunc(text, func(w string) string {
		parts := "_" + strings.ReplaceAll(w, ".", "_") + "_"
		if strings.ContainsAny(w, "0123456789") || strings.Contains(parts, "_"+label+"_") {
			return "#"
		}
		return w
	})
	return amount.ReplaceAllString(text, "#")
}

// Which names some of n databases.
func Which(labels []string, n int) string {
	if len(labels) == n {
		return fmt.Sprintf("all %d databases", n)
	}
	return config.Some(labels)
}
