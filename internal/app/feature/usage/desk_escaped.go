package usage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/unbilled"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/core/health"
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
		c := kit.Case{Why: e.Words()}
		flags := url.Values{"source": {e.Source}, "what": {e.What}}
		if len(e.Shares) > 0 {
			c.Subject = health.Subject{Tenant: e.Shares[0].Tenant, Meter: e.Shares[0].Meter}
			c.Amount = e.Shares[0].Amount
		}
		if len(e.Shares) > 1 {
			c.Why += fmt.Sprintf("; this is the largest of %d amounts", len(e.Shares))
		}
		if c.Amount != "" && !slices.ContainsFunc(e.Shares, func(s unbilled.Share) bool { return s.Amount == "" }) {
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
