package problem

import (
	"cmp"
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
)

// Answer is a way in which a person settles cases. It has either a Command, or a Name and Apply. Both kinds go through
// the preview, token and record of package action. Several kinds of problems may share an answer.
type Answer struct {
	// Verb is on its button in the console, such as "write off".
	Verb string
	// Command is what follows "weir" in a shell, as in "usage settle --dismiss". A Decision's Args are further flags.
	Command string
	// Asks is an argument that the person enters, such as "customer"; "" for none.
	Asks string
	// Title heads the preview, and Effect says there what the answer does. Both default to the command's help.
	Title, Effect string

	// Name stands in the record for an answer that only the console offers, such as "set customer".
	Name string
	// Apply makes the change in the caller's transaction, which a preview rolls back. It returns an error if nothing is
	// left to settle, so a second answer changes nothing.
	Apply func(context.Context, pgx.Tx, Args) (Settled, error)
}

// Args select what an answer settles. They come back from a form, so Apply must check them.
type Args map[string]string

// Settled is what Apply has done. A confirmation holds only if that is the same as in its preview.
type Settled struct {
	Outcome string // what has become of the usage, such as "billed" or "dismissed"
	Rows    int64  // how many rows or windows that was
	Shares  []Share
}

// Share is a tenant's usage of a meter.
type Share struct {
	Tenant, Meter string
	Amount        string // "" if it isn't known
}

// Key tells the answer from all others, in a Decision and in a form.
func (a *Answer) Key() string { return cmp.Or(a.Name, a.Command) }

// Action returns the answer's name in the record: that of a command has no flags.
func (a *Answer) Action() string {
	name, _, _ := strings.Cut(a.Key(), " --")
	return name
}

// AnswerOf returns the answer that has a key, or nil.
func AnswerOf(key string) *Answer {
	for _, k := range catalogue {
		for _, a := range k.Answers {
			if a.Key() == key {
				return a
			}
		}
	}
	return nil
}

// Decision is a part of a case that one answer settles, such as one tenant's usage. If it is the whole case, it needs
// only Args.
type Decision struct {
	Subject
	Amount string `json:"amount,omitempty"` // of Meter
	Text   string `json:"text,omitempty"`   // what tells it from the case's other decisions, besides the subject
	Args   Args   `json:"args"`
	// Answers has the keys of those that fit. Offer sets it.
	Answers []string `json:"answers"`
}

// MostDecisions limits those of a case. The next appear as a person settles these.
const MostDecisions = 50

// Offer adds a decision with some of the answers of the case's kind, or else with all of them.
func (c *Case) Offer(d Decision, answers ...*Answer) {
	if len(answers) == 0 {
		answers = c.Kind().Answers
	}
	d.Answers = nil
	for _, a := range answers {
		d.Answers = append(d.Answers, a.Key())
	}
	if len(answers) > 0 && len(c.Decisions) < MostDecisions {
		c.Decisions = append(c.Decisions, d)
	}
}
