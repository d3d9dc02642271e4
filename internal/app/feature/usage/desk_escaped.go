package usage

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/engine/unbilled"
)

func escapedDesk() kit.Desk {
	return kit.Desk{
		Title: "Rows of attached tables that weir has missed",
		Cases: escapedCases,
		Commands: map[string]kit.Button{
			"bill escaped rows":    {Verb: "bill the difference", New: billEscapedCommand},
			"dismiss escaped rows": {Verb: "dismiss", New: dismissEscapedCommand},
		},
	}
}

func escapedCases(ctx context.Context, db *admin.Database) (all []kit.Case, err error) {
	found, err := unbilled.ReadEscapes(ctx, db)
	for _, e := range found {
		c := kit.Case{Usage: unbilled.Add(e.Parts()), Why: e.Words()}
		flags := url.Values{"source": {e.Source}, "what": {e.What}}
		if len(e.Shares) > 0 && !slices.ContainsFunc(e.Shares, func(d unbilled.Difference) bool { return d.Amount == "" }) {
			c.Choices = append(c.Choices, kit.Choice{Command: "bill escaped rows", Flags: flags})
		}
		c.Choices = append(c.Choices, kit.Choice{Command: "dismiss escaped rows", Flags: flags})
		all = append(all, c)
	}
	return all, err
}

func billEscapedCommand() *kit.Command {
	c := escapedCommand(true, "This usage is recorded, and will be billed.")
	c.Short = "Bill these rows as they are now"
	c.Long = "weir records the difference to what it has counted, at each row's time. Your table stays as it is."
	return c
}

func dismissEscapedCommand() *kit.Command {
	c := escapedCommand(false, "This usage won't be billed.")
	c.Short = "Leave the bill as it is"
	c.Long = "weir forgets these writes, and bills only what it has counted. This can't be undone."
	return c
}

func escapedCommand(bill bool, done string) *kit.Command {
	c := &kit.Command{Confirm: action.Signed}
	source := c.String("source", "", "")
	what := c.String("what", "", "")
	c.Run = func(ctx context.Context, a *kit.App) error {
		found, err := unbilled.ReadEscapes(ctx, a.DB)
		i := slices.IndexFunc(found, func(e unbilled.Escapes) bool { return e.Source == *source && e.What == *what })
		if i < 0 {
			return cmp.Or(err, errors.New("no such rows are left"))
		}
		e := found[i]
		effect := unbilled.Effect("dismissed", e.Parts())
		effect.Count = int64(len(e.IDs))
		if bill {
			effect.Outcome = "billed"
		}
		a.Action.Note(effect)
		err = a.Action.Try(ctx, a.DB, e.Words(), func(tx pgx.Tx) error {
			a.Action.Show(e)
			return e.Settle(ctx, tx, bill)
		})
		if err != nil {
			return err
		}
		w := a.Result(e)
		w.Say("%s:", e.Words())
		t := w.Table("TENANT", "METER", "DIFFERENCE")
		for _, s := range e.Shares {
			t.Row(cmp.Or(s.Tenant, "none"), s.Meter, cmp.Or(s.Amount, "unknown"))
		}
		t.Print()
		a.Conclude(w, "%s", done)
		return nil
	}
	return c
}
