package items

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// actionCommands returns the commands that move items from one state to another.
func actionCommands() []*kit.Command {
	return []*kit.Command{
		actionCommand(admin.Requeue, &kit.Command{
			Short: "Quarantined items: send them after you have fixed the cause",
			Long: `Send quarantined items after you have fixed the cause, for example by creating a missing topic
or meter. The items are sent unchanged. To send them with changes, use weir replace.

The preview lists the items and prints a token. --yes --token sends exactly these.`,
			Example: `  weir requeue 4711
  weir requeue --reason-code meter_unknown
  weir requeue --yes --token 7F3K-9QXM --reason "meter api_calls created"`,
		}),
		actionCommand(admin.Hold, &kit.Command{
			Short: "Hold back items, or a tenant, until you release them",
			Long: `Hold back pending items until you run weir release. They are quarantined with the reason
held. Items that a relay is sending at the moment are listed, but stay as they are.

With no other filter than --tenant and --lane, the tenant's later items are held too, until you
release it: this is a standing hold. --lane alone holds only the items that are pending now, and
later items overtake them. To stop a lane and keep its order, use weir pause.

The preview lists the items and prints a token. --yes --token holds these back, except those
that were sent in the meantime.`,
			Example: `  weir hold --tenant t_42
  weir hold --yes --token 7F3K-9QXM --reason "t_42 disputes its usage"`,
		}),
		actionCommand(admin.Release, &kit.Command{
			Short: "Items on hold: send what weir hold has held back",
			Long: `Send the items that weir hold has held back: all of them, or those that you name or filter.
If you filter only by --tenant and --lane, those tenants' standing holds end too, so their future
items are no longer held.

The preview lists the items and the standing holds, and prints a token. --yes --token sends
these items, and any that those holds have caught since the preview.`,
			Example: `  weir release
  weir release --yes --token 7F3K-9QXM --reason "t_42 agrees"`,
		}),
		actionCommand(admin.Abandon, &kit.Command{
			Short: "Record that items will never be sent",
			Long: `Record that rejected or quarantined items will never be sent. They keep their state, but
weir list --attention no longer shows them. You can't undo this.

You can also abandon pending items, which quarantines them. Name them by id, or add
--state pending to your filter.

For a tenant on hold, the preview first has a relay put all of its raw usage into held items, so
that a filter selects that usage too.

The preview lists the items and prints a token. --yes --token abandons exactly these.`,
			Example: `  weir abandon 4711
  weir abandon --tenant t_42 --state pending
  weir abandon --yes --token 7F3K-9QXM --reason "customer deleted, usage written off"`,
		}),
	}
}

func actionCommand(act *admin.Action, c *kit.Command) *kit.Command {
	s := &selection{act: act}
	c.Use = act.Name + " [ID|IDENTIFIER…]"
	c.Check = s.checkAnswer
	c.Run = s.run
	s.flags(c)
	s.guardFlags(c)
	return c
}

// selection holds the flags of an action that say which items it takes.
type selection struct {
	act      *admin.Action
	filter   inspect.Filter
	states   []string
	count    int  // --count
	twice    bool // --may-bill-twice
	requests int  // --max-requests
}

func (s *selection) flags(c *kit.Command) {
	filterFlags(c, &s.filter)
	c.StringSliceVar(&s.states, "state", nil, "only items in these `states`, separated by commas")
	c.IntVar(&s.filter.Limit, "limit", 0, "maximum number of items, oldest first (0: all)")
	c.Args = cobra.ArbitraryArgs
	c.Confirm = action.Signed
}

// guardFlags adds what a person says besides --yes.
func (s *selection) guardFlags(c *kit.Command) {
	c.IntVar(&s.count, "count", 0, "do nothing unless the preview would change exactly this `number` of items")
	if s.act == admin.Requeue || s.act == admin.Recover {
		twiceFlags(c, &s.twice, "also send items that the destination may already have, and may not recognise as repeats")
	}
}

// twiceFlags adds the flag that accepts a repeat, under its names for messages and for usage.
func twiceFlags(c *kit.Command, accepted *bool, usage string) {
	c.BoolVar(accepted, "may-arrive-twice", false, usage)
	c.BoolVar(accepted, "may-bill-twice", false, "the same as --may-arrive-twice: usage that arrives twice is billed twice")
}

func (s *selection) filtered() bool {
	return s.filter.Narrowed() || len(s.states)+len(s.filter.States)+len(s.filter.IDs) > 0
}

// check refuses a command line that selects no items, or selects them in two ways.
func (s *selection) check(a *kit.App) error {
	names := a.Args
	reason := a.Action.By.Reason
	narrowed := s.filtered()
	switch {
	case len(names) == 0 && !narrowed && (s.act == admin.Retry || s.act == admin.Replay):
		return action.Inputf("%s: no items are selected: name ids, or add a filter such as --lane, --order-key or --since", s.act.Name)
	case len(names) == 0 && !narrowed && s.act != admin.Recover && s.act != admin.ConfirmInDoubt:
		return action.Inputf("%s: no items are selected: name ids or identifiers, or add a filter such as --tenant; weir list --attention shows the items that need you", s.act.Name)
	case len(names) > 0 && narrowed:
		return action.Inputf("%s: use either ids or filters, not both", s.act.Name)
	case a.Action.Given == "" && s.filter.Reasons == nil && len(names) == 0 && strings.Contains(reason, "_") && slices.Contains(admin.Codes(), reason):
		return action.Inputf("--reason is your note for the audit log, and selects no items: to select by reason, use " +
			"--reason-code")
	case s.filter.Limit < 0:
		return action.Inputf("--limit %d: must not be negative", s.filter.Limit)
	}
	for _, text := range s.states {
		state := machine.State(text)
		if state == machine.Uncertain && s.act.Name == admin.Resend.Name {
			return action.Inputf("--state uncertain: such items may have arrived, so replace doesn't copy them: use weir recover")
		}
		if !slices.Contains(s.act.From, state) {
			return action.Inputf("--state %q: %s only takes items that are %s", text, s.act.Name, s.act.Takes())
		}
		s.filter.States = append(s.filter.States, state)
	}
	return admin.CheckTimes(s.filter)
}

// checkAnswer checks the command line of a preview, or of its confirmation.
func (s *selection) checkAnswer(a *kit.App) error {
	a.Args = a.Action.TakeToken(a.Args)
	switch err := a.Action.Check(); {
	case err != nil:
		return err
	case a.Action.Given == "":
		if s.act == admin.Release && len(a.Args) == 0 && s.filter.Reasons == nil {
			s.filter.Reasons = []string{machine.Held}
		}
		return s.check(a)
	case len(a.Args) > 0 || s.filtered() || s.filter.Limit != 0:
		return action.Inputf("--token already selects the items of its preview: remove the ids and filters")
	}
	return nil
}

// run shows what would happen to the items. With --yes it does what the preview has shown.
func (s *selection) run(ctx context.Context, a *kit.App) error {
	counted := func(p *admin.Preview) error {
		if a.Changed("count") && p.Ready != s.count {
			return fmt.Errorf("the preview would change %s, not %d, so nothing was done: look at it without --count",
				units.Plural(p.Ready, "item"), s.count)
		}
		return nil
	}
	if a.Action.Given != "" {
		return Apply(ctx, a, s.twice, counted)
	}
	p, err := a.DB.Preview(ctx, admin.Request{
		Action: s.act, Actor: a.Action.By.Actor, Names: a.Args, Filter: s.filter, MaxRequests: s.requests,
	})
	if err == nil {
		err = counted(p)
	}
	if err != nil {
		return err
	}
	if !p.Changes() {
		p.Token = "" // tells scripts that there is nothing to confirm
	}
	for lane, err := range p.Broken {
		a.Stderr.Say("lane %s: only some results are shown, because a request to %s failed: %v",
			lane, a.Settings.Provider(lane), err)
	}
	if w := a.Result(p); s.act == admin.Recover {
		printFindings(a, w, p)
	} else if !a.JSON {
		printPreview(a, w, p)
		printUncertain(w, p.Uncertain)
	}
	// That the sums prove nothing is an answer, and no finding.
	return kit.Findings(len(slices.DeleteFunc(p.LeftOut(), func(r admin.Result) bool { return r.Verdict != "" })))
}
