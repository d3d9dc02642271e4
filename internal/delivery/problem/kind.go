package problem

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
)

// Severity says whom a case needs, and when. It sets the headline of weir status, the exit code of weir doctor, and the
// alert.
type Severity string

// The severities, from the mildest.
const (
	Note    Severity = "note"    // nobody: it ends by itself, or is only worth knowing
	Warning Severity = "warning" // whoever looks: it raises no alert, and weir doctor passes
	Ticket  Severity = "ticket"  // somebody, in working hours
	Page    Severity = "page"    // somebody, now

	// Passing is no problem: a check has found nothing wrong, which weir doctor says too.
	Passing Severity = "ok"
)

// Compare orders severities from the mildest.
func (s Severity) Compare(other Severity) int {
	order := []Severity{Warning, Ticket, Page}
	return slices.Index(order, s) - slices.Index(order, other)
}

// Exceeds reports whether a severity is graver than another.
func (s Severity) Exceeds(other Severity) bool { return s.Compare(other) > 0 }

// Color returns the class by which the console shows a severity: bad, warn, or "" for a note.
func (s Severity) Color() string {
	switch s {
	case Page:
		return "bad"
	case Ticket, Warning:
		return "warn"
	}
	return ""
}

// Kind is an entry of the catalogue. The package that meets it declares it, in its file problems.go.
type Kind struct {
	// Code is a family, a dot and a name, as in usage.silent. Programs rely on it, so it never changes.
	Code string
	// Severity is the usual one. A case that may yet end by itself is milder, and one that stalls a lane pages.
	Severity Severity
	// Worsens says for the reference when a case is graver than that, as in "a ticket after a day". It may be "".
	Worsens string
	// Money reports that usage is owed, and isn't billed until somebody acts.
	Money bool
	// Title says in a few words what is wrong. Each case says how it has come about.
	Title string
	// Answers are the ways in which a person settles its cases, in the order of their buttons: see Case.Offer.
	Answers []*Answer
	// Stops says, as a clause of the headline, how a case keeps rows from becoming items. "" if it doesn't.
	Stops string
	// Until says what ends a note that doesn't end by itself, as in "you resume it".
	Until string
	Topic
}

var catalogue = map[string]*Kind{}

// Declare adds a kind to the catalogue. Call it only for a package's variables.
func Declare(k Kind) *Kind {
	if catalogue[k.Code] != nil {
		panic("the problem " + k.Code + " is declared twice")
	}
	catalogue[k.Code] = &k
	return &k
}

// Catalogue returns the kinds of all packages in the program, by their codes.
func Catalogue() []*Kind {
	return slices.SortedFunc(maps.Values(catalogue), func(a, b *Kind) int { return cmp.Compare(a.Code, b.Code) })
}

// Lookup returns the kind of a code. A code that is misspelt, or that another release has stored, may have none. It is
// then its own title, and a ticket: as a note, the problem would reach nobody.
func Lookup(code string) *Kind {
	family, name, _ := strings.Cut(code, ".")
	switch all := catalogue[family+".*"]; {
	case catalogue[code] != nil:
		return catalogue[code]
	case all != nil:
		return all.Named(name)
	}
	return &Kind{Code: code, Title: code, Severity: Ticket}
}

// Codes returns the value of the attribute "problem", by which a line of the log says what it is about.
func Codes(kinds ...*Kind) string {
	var codes []string
	for _, k := range kinds {
		codes = append(codes, k.Code)
	}
	return strings.Join(codes, " ")
}

// Named returns a member of a family whose names weir can't list, since a destination or a check chooses them. Such a
// family is declared with the name *.
func (k *Kind) Named(name string) *Kind {
	member := *k
	member.Code = strings.TrimSuffix(k.Code, "*") + name
	return &member
}

// New returns a case of the kind. fix says what to do.
func (k *Kind) New(fix, format string, args ...any) Case {
	c := Case{Code: k.Code, Unbilled: k.Money, Text: sanitize.Line(fmt.Sprintf(format, args...)), Fix: sanitize.Line(fix)}
	return c.As(k.Severity)
}

// Kind returns the case's entry of the catalogue.
func (c Case) Kind() *Kind { return Lookup(c.Code) }

// Is reports whether a case is of one of the kinds.
func (c Case) Is(kinds ...*Kind) bool {
	return slices.ContainsFunc(kinds, func(k *Kind) bool {
		family, all := strings.CutSuffix(k.Code, ".*")
		return k.Code == c.Code || all && family == c.Family()
	})
}

// As returns the case with another severity than its kind's. Only one that fails counts as Unbilled.
func (c Case) As(s Severity) Case {
	c.Severity = s
	c.Unbilled = c.Unbilled && c.Fails()
	return c
}

// Set gives a case that was added another severity than its kind's.
func (c *Case) Set(s Severity) { *c = c.As(s) }
