package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/keyaccount"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// adoptCommand returns weir adopt, which lets relays send from a copy of a database.
func adoptCommand() *kit.Command {
	var by machine.Operator
	var lane string
	c := &kit.Command{
		Use:   "adopt [HISTORY | --lane LANE [TOKEN]]",
		Short: "Let weir send from a copy of the database, or to a new destination",
		Long: `Show whether this database is the original or a copy. It is a copy if it was restored, cloned or
loaded from a dump, or if the setting home names another environment. Relays send nothing from a
copy, because the original may still be in use, and customers would be billed twice. If the original
is gone, or this copy replaces it, adopt the copy: run the command that weir adopt prints. HISTORY
is the id of this copy.

The original may have sent items that the copy shows as unsent, or that the copy lacks and you
enqueue again. weir resends recent items, since Stripe ignores a repeated identifier for 24
hours. It sends older items only if Stripe's sums lack them. Otherwise they become uncertain,
and you resolve them with weir recover.

With --lane, show where a lane has sent live items so far, and where this configuration would
send them. If the two differ, the relay sends nothing in that lane. To move the lane, run
weir adopt --lane with the new configuration, and confirm with the token that it prints.`,
		Args: cobra.MaximumNArgs(1),
		Check: func(a *kit.App) error {
			if len(a.Args) > 0 && a.Args[0] != "" {
				a.Action.Answer = action.Answer{Kind: action.Signed, Yes: true, Given: a.Args[0], By: by}
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			if lane != "" {
				return moveLane(ctx, a, lane)
			}
			return adopt(ctx, a)
		},
	}
	c.StringVar(&lane, "lane", "", "`name` of a lane to move to the destination in this configuration")
	c.StringVar(&by.Actor, "actor", "", action.ActorUsage)
	c.StringVar(&by.Reason, "reason", "", "`reason` for the audit log; required with HISTORY or TOKEN")
	return c
}

// Home says whether the database is the original or a copy.
type Home struct {
	Kind    home.Kind `json:"kind"`
	Sends   bool      `json:"sends"` // relays send from here
	History string    `json:"history"`
	Known   string    `json:"known_history"`
	SeenAt  time.Time `json:"seen_at,omitzero"`
	Adopted bool      `json:"adopted"` // just now
}

// adopt shows whether the database is a copy, or adopts it. The id of the copy is the token.
func adopt(ctx context.Context, a *kit.App) error {
	looker := admin.Looker(a.Settings, a.DB.Logger, a.DB)
	f, err := looker.Look(ctx)
	if err != nil {
		return err
	}
	h := Home{
		Kind: f.Kind, History: f.Server.History.String(), Known: f.Record.History.String(), SeenAt: f.Record.SeenAt,
	}
	a.Action.Token = h.History
	if a.Action.Stale() != nil {
		return action.Inputf("that isn't the id (HISTORY) of this copy of the database: " +
			"run weir adopt without arguments to see the id")
	}
	if err := a.Action.Do(func() error { return looker.Adopt(ctx, f, a.Action.By) }); err != nil {
		return err
	}
	h.Adopted = a.Action.Done
	h.Sends = h.Adopted || f.Kind.Goes()
	w := a.Result(h)
	if h.Adopted {
		w.Say("%s adopted this database. Relays start to send from it within seconds.\n"+
			"Older items that the original database may already have sent can become uncertain, "+
			"since sending them again could bill them twice.\nResolve those with weir recover.", a.Action.By.Actor)
		return nil
	}
	w.Say("This database %s.\n\nid of this copy  %s\nid on record     %s", h.Kind, h.History, h.Known)
	if !h.SeenAt.IsZero() {
		w.Say("relay last seen  %s", h.SeenAt)
	}
	if h.Sends {
		w.Say("\nRelays send from here; there is nothing to adopt.")
		if f.Kind == home.Same && f.Server.Now.Sub(f.Server.Started) < 24*time.Hour && f.Record.Since.Before(f.Server.Started) {
			w.Say("weir can't always detect a restore from a recent backup. If you have restored this server,\n"+
				"run this command, and wait a minute before you enqueue lost items again:\n\n  weir adopt %s --reason …",
				h.History)
		}
		return nil
	}
	w.Say("\nRelays send nothing from here. If this copy replaces the original database, run:\n\n  weir adopt %s --reason …",
		h.History)
	return nil
}

// LaneMove is a change of the destination to which a lane sends its live items.
type LaneMove struct {
	Lane string   `json:"lane"`
	From []string `json:"from"` // where it has sent them; empty if it has sent none
	To   string   `json:"to"`   // where this configuration sends them
	// Token confirms the move. It is "" if there is nothing to confirm.
	Token string `json:"token"`
	Moved bool   `json:"moved"`
}

// moveLane compares a lane's destination with that of this configuration, or moves the lane there.
func moveLane(ctx context.Context, a *kit.App, name string) error {
	here, takesNothing, err := describe(ctx, a.DB, name)
	if err != nil {
		return err
	}
	known, err := home.ReadDestinations(ctx, a.DB)
	if err != nil {
		return err
	}
	if why := known.Forbids(name, here); keyaccount.IsUnread(why) && takesNothing != nil {
		return fmt.Errorf("%s (%w), so there may be nothing to adopt: correct the API key, or try again when the provider answers",
			why, takesNothing)
	}
	m := LaneMove{Lane: name, From: []string{}, To: here.Where()}
	for _, l := range known[name] {
		m.From = append(m.From, l.Where())
	}
	act := &a.Action
	act.Name = admin.MoveAction
	if known.Forbids(name, here) != "" || len(known.Beyond(name, here)) > 0 {
		act.Show(name, m.From, m.To)
	}
	err = act.Commit(ctx, a.DB, "lane "+name+" to "+m.To, func(tx pgx.Tx) error { return home.Move(ctx, tx, name, here) })
	if errors.Is(err, action.ErrChanged) {
		return fmt.Errorf("token %s: %w: run weir adopt --lane %s without the token", act.Given, action.ErrChanged, name)
	}
	if err != nil {
		return err
	}
	if m.Moved = act.Done; !m.Moved {
		m.Token = act.Token
	}
	w := a.Result(m)
	if m.Moved {
		w.Say("%s moved lane %s to: %s\nRelays with the old destination stop sending within half a minute, "+
			"and then relays with the new destination start.", act.By.Actor, m.Lane, m.To)
		return nil
	}
	for _, from := range m.From {
		w.Say("live items went to   %s", from)
	}
	w.Say("this configuration   %s\n", m.To)
	if m.Token == "" {
		w.Say("Relays with this configuration may send in lane %s; there is nothing to adopt.", m.Lane)
		return nil
	}
	w.Say("Relays with this configuration send no live items in lane %s. If you move the lane, all its open items go\n"+
		"to the new destination, which doesn't know what the old one has received. A lane of type null drops them.\n"+
		"Relays with the old destination go on for up to half a minute: stop them first if that matters.\n"+
		"To move the lane, run:\n\n"+
		"  weir adopt --lane %[1]s %s --reason …", m.Lane, m.Token)
	return nil
}

// describe returns a lane of this configuration as a relay would report it, and the error of its probe, if it has one.
func describe(ctx context.Context, db *admin.Database, name string) (_ home.Lane, takesNothing, err error) {
	settings := db.Settings.Lanes[name]
	if settings == nil {
		return home.Lane{}, nil, action.Inputf("this configuration has no lane %q: weir config show lists the lanes", name)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	lane, err := lanes.NewInspected(ctx, db.Settings, name, db.Logger)
	if err != nil {
		return home.Lane{}, nil, err
	}
	e := lane.Exporter
	if asked, ok := e.(exporter.Checked); ok { // some facts, such as when a stream was created, only the destination knows
		asked.Check(ctx)
	}
	if probed, ok := e.(exporter.Probed); ok {
		takesNothing = probed.Probe(keyaccount.Want(ctx))
	}
	return relay.Describe(settings.Type, e), takesNothing, exporter.Close(e)
}
