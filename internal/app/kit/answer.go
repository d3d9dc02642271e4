package kit

import (
	"cmp"
	"context"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// Answering returns a new command that gives an answer, with its arguments as flags. It is nil if no feature has it.
func (all Features) Answering(answer *problem.Answer, args problem.Args) *Command {
	top := Group("", "", slices.Concat(slices.Collect(maps.Values(all.Commands()))...)...)
	c := top.below(strings.Fields(answer.Action()))
	if answer.Apply != nil {
		c = applying(answer, args)
	}
	if c != nil {
		c.Short = cmp.Or(answer.Title, c.Short)
		c.Long = cmp.Or(answer.Effect, c.Long)
	}
	return c
}

// below returns the command with a name such as "invoices carry", or nil.
func (c *Command) below(words []string) *Command {
	if len(words) == 0 {
		return c
	}
	for _, sub := range c.Commands {
		if name, _, _ := strings.Cut(sub.Use, " "); name == words[0] {
			if found := sub.below(words[1:]); found != nil {
				return found
			}
		}
	}
	return nil
}

// applying returns the command of an answer that its own package applies.
func applying(answer *problem.Answer, args problem.Args) *Command {
	c := &Command{Confirm: action.Signed}
	var pairs []string
	for name, value := range sorted.Map(args) {
		pairs = append(pairs, name, value)
	}
	selection := action.Selection(pairs...)
	c.Run = func(ctx context.Context, a *App) error {
		var settled problem.Settled
		err := a.Action.Try(ctx, a.DB, selection, func(tx pgx.Tx) (err error) {
			if settled, err = answer.Apply(ctx, tx, args); err != nil {
				return err
			}
			var parts []unbilled.Part
			for _, s := range settled.Shares {
				parts = append(parts, unbilled.PartOf(s.Meter, s.Tenant, s.Amount, 0))
			}
			a.Action.Note(action.Effect{Count: settled.Rows, Outcome: settled.Outcome, Usage: unbilled.Add(parts).Whose()})
			a.Action.Show(selection, settled)
			return nil
		})
		if err != nil {
			return err
		}
		w := a.Result(settled)
		w.Say("For %s:", selection)
		t := w.Table("TENANT", "METER", "QUANTITY")
		for _, s := range settled.Shares {
			t.Row(cmp.Or(s.Tenant, "none"), s.Meter, unbilled.QuantityOf(s.Amount))
		}
		t.Print()
		a.Conclude(w, "This usage is %s.", settled.Outcome)
		return nil
	}
	return c
}

// flagsOf returns the flags of an answer's command: the arguments, and those that the answer fixes.
func flagsOf(answer *problem.Answer, args problem.Args) map[string]string {
	if answer.Apply != nil {
		return nil
	}
	flags := map[string]string{}
	maps.Copy(flags, args)
	for _, flag := range strings.Split(answer.Command, " --")[1:] {
		name, value, _ := strings.Cut(flag, " ")
		flags[name] = cmp.Or(value, "true")
	}
	return flags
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

// Perform previews or confirms the command of an answer on an open database. Even with an error, it returns what the
// command has said.
func Perform(
	ctx context.Context, db *admin.Database, c *Command, answer *problem.Answer, args problem.Args, said action.Answer,
) (*Transcript, error) {
	if c.On == FirstDatabase {
		db = db.First()
	}
	a := New(nil, io.Discard, io.Discard, nil)
	a.transcript = &Transcript{}
	a.Settings = db.Settings
	a.DB = db
	a.all = db.All
	said.Kind = c.Confirm
	a.Action = action.Action{Name: answer.Action(), Database: db.Settings.Label(), Answer: said}
	for name, value := range flagsOf(answer, args) {
		if err := c.Set(name, value); err != nil {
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
