package kit

import (
	"cmp"
	"context"
	"io"
	"net/url"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/unbilled"
)

// Desk puts a feature's problems into the console's queue, with the commands that settle them.
type Desk struct {
	Title string
	// Cases returns at most MostCases, in one query.
	Cases func(context.Context, *admin.Database) ([]Case, error)
	// Commands are all that the console may run, by their names in the record. Each must be action.Signed.
	Commands map[string]Button
}

// Button is a command in the console.
type Button struct {
	Verb string // such as "write off"
	New  func() *Command
}

// MostCases limits the cases that a desk lists.
const MostCases = 50

// Case is a part of a problem that a person settles with one decision.
type Case struct {
	problem.Subject
	Amount  string         // of Meter
	Usage   unbilled.Usage // instead of Subject and Amount, for a case that can have several tenants or meters
	Why     string
	Advice  string // how to choose, and what a choice gives up
	Choices []Choice
	// Replaces is the code of a problem that the case describes in full, with its advice. The queue then leaves it out.
	Replaces string
}

// Names returns the customers or tenants of the case.
func (c Case) Names() []string {
	if name := cmp.Or(c.Customer, c.Tenant); name != "" {
		return []string{name}
	}
	return c.Usage.Names()
}

// Choice is a command line that settles a case.
type Choice struct {
	Command string // a key of Desk.Commands
	Flags   url.Values
	Asks    string // a flag whose value the person enters; "" for none
	Manner  string // follows the verb, to tell choices of one command apart, as in "as waived"
}

// Transcript is the result of a command, for a page.
type Transcript struct {
	action.Outcome
	Parts []Part
}

// Part is a sentence or a table.
type Part struct {
	Sentence string
	Header   []string
	Rows     [][]string
}

// Perform previews or confirms a command on an open database. Even with an error, it returns what the command has said.
func Perform(
	ctx context.Context, db *admin.Database, c *Command, choice Choice, answer action.Answer,
) (*Transcript, error) {
	if c.On == FirstDatabase {
		db = db.First()
	}
	a := New(nil, io.Discard, io.Discard, nil)
	a.transcript = &Transcript{}
	a.Settings = db.Settings
	a.DB = db
	a.all = db.All
	answer.Kind = c.Confirm
	a.Action = action.Action{Name: choice.Command, Database: db.Settings.Label(), Answer: answer}
	for name := range choice.Flags {
		if err := c.Set(name, choice.Flags.Get(name)); err != nil {
			return a.transcript, action.Inputf("%w", err)
		}
	}
	a.Cobra = a.Mount(c)
	err := a.check(c)
	if err == nil {
		err = c.Run(ctx, a)
	}
	a.transcript.Outcome = a.Action.Outcome
	return a.transcript, err
}

// table adds a table.
func (t *Transcript) table(header []any, rows [][]any) {
	cells := func(values []any) (all []string) {
		for _, value := range values {
			all = append(all, cell(value))
		}
		return all
	}
	part := Part{Header: cells(header)}
	for _, row := range rows {
		part.Rows = append(part.Rows, cells(row))
	}
	t.Parts = append(t.Parts, part)
}
