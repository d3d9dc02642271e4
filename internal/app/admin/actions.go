package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/machine"
)

// Action is something that a person does to items. Preview shows it, and Confirm does what the preview has shown.
type Action struct {
	Name    string
	From    []machine.State // the states of the items that it takes
	unasked machine.State   // one of them that a filter selects only by --state
	// to is the state to which the action moves an item. None leaves that to evidence.
	to machine.State
	// caution returns what a person should know before they do this to an item, or "". nil has no cautions.
	caution func(*machine.Record, Fate) string
	// perform moves the items that the preview has shown, and returns the ids of those that it moved.
	// Recover has none, because its items go to different states.
	perform func(*machine.Store, context.Context, []machine.Version, machine.Operator) ([]int64, error)
}

// These are the actions that a person can perform, besides replacing items.
var (
	// Requeue sends quarantined items unchanged.
	Requeue = &Action{
		Name:    "requeue",
		From:    []machine.State{machine.Quarantined},
		to:      machine.Pending,
		perform: (*machine.Store).RequeueAll,
	}

	// Hold holds back pending items.
	Hold = &Action{
		Name:    "hold",
		From:    []machine.State{machine.Pending},
		to:      machine.Quarantined,
		caution: attempted,
		perform: (*machine.Store).HoldAll,
	}

	// Release sends items that Hold has held back.
	Release = &Action{
		Name:    "release",
		From:    []machine.State{machine.Quarantined},
		to:      machine.Pending,
		perform: (*machine.Store).RequeueAll,
	}

	// Abandon records that items will never be sent.
	Abandon = &Action{
		Name:    "abandon",
		From:    []machine.State{machine.Rejected, machine.Quarantined, machine.Pending},
		unasked: machine.Pending,
		to:      machine.Quarantined,
		caution: func(r *machine.Record, fate Fate) string {
			if MayBeBilled(r) {
				return "" // the preview's checks count these
			}
			return fmt.Sprintf("an abandoned item is never %s, and you can't undo this.", fate)
		},
		perform: func(s *machine.Store, ctx context.Context, items []machine.Version, by machine.Operator) ([]int64, error) {
			if _, err := s.HoldAll(ctx, items, by); err != nil { // only affects pending ones
				return nil, err
			}
			return s.AbandonAll(ctx, items, by)
		},
	}

	// Recover settles uncertain items by what the provider's records prove.
	Recover = &Action{
		Name: "recover",
		From: []machine.State{machine.Uncertain},
	}

	// Acknowledge accepts the provider's surplus in an hour as explained.
	Acknowledge = &Action{Name: "acknowledge"}

	// Missing rejects the accepted items that the provider lacks in an hour.
	Missing = &Action{Name: "missing", From: []machine.State{machine.Accepted}, to: machine.Rejected}
)

// ActionNamed returns an action. as is "", or for recover the state that a person has found out.
func ActionNamed(name, as string) (*Action, error) {
	all := []*Action{Requeue, Hold, Release, Abandon, Recover, Acknowledge, Missing, ConfirmInDoubt, Resend, Retry, Replay}
	i := slices.IndexFunc(all, func(act *Action) bool { return act.Name == name })
	switch {
	case i < 0:
		return nil, action.Inputf("there is no action %q", name)
	case as == "":
		return all[i], nil
	case all[i] != Recover || !slices.Contains([]string{"accepted", "pending", "rejected"}, as):
		return nil, action.Inputf("%s as %q: items can be recovered as accepted, pending or rejected", name, as)
	}
	return RecoverAs(machine.State(as)), nil
}

// RecoverAs returns Recover with the state that a person has found out: accepted, rejected or pending.
func RecoverAs(found machine.State) *Action {
	act := *Recover
	act.to = found
	if found == machine.Pending {
		act.caution = func(r *machine.Record, fate Fate) string {
			for _, line := range resendRisk(r, fate) {
				return line
			}
			return "if the first attempt did arrive, and the provider no longer recognises its identifier, this bills the item twice. Stripe recognises it for at least 24 hours, Metronome for 34 days."
		}
	}
	return &act
}

// move performs the action on items as the preview has shown them.
func (act *Action) move(
	ctx context.Context, s *machine.Store, shown []machine.Recovery, by machine.Operator,
) ([]int64, error) {
	if act == Recover {
		return s.RecoverAll(ctx, shown, by)
	}
	items := make([]machine.Version, len(shown))
	for i, r := range shown {
		items[i] = machine.Version{Ref: r.Ref, Identity: r.Identity}
	}
	return act.perform(s, ctx, items, by)
}

// attempted returns a warning if an earlier attempt to send the item may have arrived.
func attempted(r *machine.Record, fate Fate) string {
	d := doubtOf(r)
	if d == nil {
		return ""
	}
	return fmt.Sprintf("%s, so the item may be %s already. If you release it after the lane's deduplication window (horizon) "+
		"has ended, it becomes uncertain.", d.why, fate)
}

// consider returns what would happen to an item.
func (act *Action) consider(r *machine.Record, fate Fate) Result {
	d := Result{ID: r.ID, Lane: r.Exporter, From: r.State}
	switch {
	case r.AbandonedAt != nil:
		d.Problem = "it is abandoned. " + afterAbandon(r, fate)
	case (act == Retry || act == Replay) && !slices.Contains(act.From, r.State):
		d.Problem = sentAgainBy(r, fate)
	case r.State == machine.Leased && slices.Contains(act.From, machine.Pending):
		d.Problem = "a relay is sending it: try again in a moment"
	case act == Resend && r.State == machine.Quarantined:
		d.Problem = "it is quarantined. To send it unchanged, use weir requeue. To correct it, add a change such as --payload"
	case act.Name == Resend.Name && r.State == machine.Uncertain && fate == Delivered:
		d.Problem = fmt.Sprintf("it is uncertain, so it may have arrived: weir recover %d --as pending sends it again", r.ID)
	case act.Name == Resend.Name && r.State == machine.Uncertain:
		d.Problem = fmt.Sprintf("it is uncertain, so it may be billed already: run weir recover %d", r.ID)
	case !slices.Contains(act.From, r.State):
		d.Problem = fmt.Sprintf("it is %s: %s only takes items that are %s", r.State, act.Name, act.Takes())
	case act == Release && deref(r.QuarantineReason) != machine.Held:
		d.Problem = "it isn't on hold, but quarantined for another reason: fix the cause that weir show names, then run " +
			"weir requeue"
	}
	if d.Problem != "" {
		return d
	}
	d.To = act.to
	if r.State == machine.Rejected && act == Abandon { // it is abandoned in that state
		d.To = r.State
	}
	if act.caution != nil {
		d.Caution = act.caution(r, fate)
	}
	return d
}

// Takes names the states of the items that the action takes.
func (act *Action) Takes() string { return either(act.From) }

func either(states []machine.State) string {
	var names []string
	for _, s := range states {
		names = append(names, string(s))
	}
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " or " + names[last]
}

// ConfirmInDoubt confirms items that a failover has left in doubt, on a person's word.
var ConfirmInDoubt = &Action{
	Name:    "confirm",
	From:    []machine.State{machine.Accepted},
	to:      machine.Confirmed,
	perform: (*machine.Store).ConfirmInDoubt,
}

// MoveAction is the action in the audit log that has given a lane a new destination.
const MoveAction = "move"

// Resend is Replace without a correction: it abandons rejected items, and enqueues a copy of each, in their order.
var Resend = &Action{Name: "replace", From: []machine.State{machine.Rejected}, to: machine.Pending}
