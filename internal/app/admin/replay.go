package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/outbox"
)

// Replay enqueues a copy of each of some delivered messages, in their order. The messages themselves don't change.
var Replay = &Action{Name: "replay", From: []machine.State{machine.Accepted, machine.Confirmed}, to: machine.Pending}

// refuseReplay returns an InputError unless all named lanes are known to carry only messages.
func refuseReplay(all purpose.Lanes, names ...string) error {
	for _, name := range names {
		if !all[name].Known() && !all[name].CarriesUsage() {
			return UnknownLane(all, name)
		}
		if !all[name].OnlyMessages() {
			return action.Inputf("lane %s carries usage, which a replay would bill twice: only messages can be replayed", name)
		}
	}
	return nil
}

// replayDraft is what the preview of a replay knows while it reads the items.
type replayDraft struct {
	lanes   purpose.Lanes
	taken   map[message]bool
	repeats int      // items that stand for a message that is taken already
	unnamed []string // lanes that are left out, since they must be named
}

// message is the same for an item and all of its copies.
type message struct {
	original           int64
	lane, tenant, kind string
	subject            string
}

// beginReplay refuses the lanes of usage that f names. If f names neither lanes nor items, it limits f to the lanes that
// need not be named.
func (db *Database) beginReplay(all purpose.Lanes, f *inspect.Filter) (*replayDraft, error) {
	d := &replayDraft{lanes: all, taken: map[message]bool{}}
	if len(f.Lanes) > 0 || f.IDs != nil {
		return d, refuseReplay(all, f.Lanes...)
	}
	var ofMessages []string
	for name, lane := range sorted.Map(all) {
		if lane.OnlyMessages() {
			ofMessages = append(ofMessages, name)
		}
	}
	if len(ofMessages) == 0 {
		return nil, action.Inputf("every lane carries usage, which a replay would bill twice: only messages can be replayed")
	}
	for _, name := range ofMessages {
		if db.replaysUnnamed(name, len(ofMessages) == 1) {
			f.Lanes = append(f.Lanes, name)
		} else {
			d.unnamed = append(d.unnamed, name)
		}
	}
	if len(f.Lanes) == 0 {
		return nil, action.Inputf("a receiver counts replayed messages again, so name the lane with --lane: %s", config.Some(d.unnamed))
	}
	return d, nil
}

// replaysUnnamed reports whether a replay takes a lane of messages that nobody has named. A lane that keeps identities may
// do so because its receiver bills. But if it does so only by default, and is alone, the person can mean no other.
func (db *Database) replaysUnnamed(name string, alone bool) bool {
	lane := db.Settings.Lanes[name]
	switch {
	case lane == nil:
		return false
	case db.Settings.Origin("lanes."+name+".forget_identities").Kind != "":
		return lane.ForgetIdentities
	}
	return alone || lane.ForgetIdentities || lane.IsBroker()
}

// take reports whether an item is the first of its message. So a second replay of an hour doesn't also repeat the
// copies that the first has made.
func (d *replayDraft) take(r *machine.Record) bool {
	m := message{
		original: originalOf(r),
		lane:     r.Exporter,
		tenant:   r.TenantKey,
		kind:     r.SubjectKind,
		subject:  replaces.ReplaceAllString(r.SubjectRef, ""),
	}
	if d.taken[m] {
		d.repeats++
		return false
	}
	d.taken[m] = true
	return true
}

// problem returns why a delivered item can't be replayed, or "".
func (d *replayDraft) problem(r *machine.Record) string {
	if err := refuseReplay(d.lanes, r.Exporter); err != nil {
		return err.Error()
	}
	if HasUsage(r) {
		return "it is usage, which its receiver could bill twice"
	}
	const longOperation = 999_999_999 // its number isn't known yet, and must fit into the subject
	if err := replayOf(r, longOperation).Validate(); err != nil {
		return err.Error()
	}
	return ""
}

// IsUsage reports whether an item has a quantity to bill. A producer may send those through any lane.
func IsUsage(r *machine.Record) bool {
	u := UsageOf(r)
	return r.SubjectKind == store.Kind || r.SubjectKind != "threshold" && u.Valued && u.Meter != "" && u.Customer != ""
}

// replayOf returns the copy that an operation makes of a message. originalOf can read its subject.
func replayOf(r *machine.Record, operation int64) outbox.Item {
	item := intentOf(r)
	item.SubjectRef = fmt.Sprintf("%s~%d~%d", r.SubjectRef, r.ID, operation)
	return item
}

// checkReplay adds what a person should know before they replay the messages of f.
func (d *draft) checkReplay(ctx context.Context, f inspect.Filter, replay *replayDraft) error {
	if len(replay.unnamed) > 0 {
		d.warn("Which lanes are left out?", config.Some(replay.unnamed)+". Their receivers may count a replayed message "+
			"twice. To replay such a lane anyway, name it with --lane.")
	}
	if d.Ready > 0 {
		d.warn("What is sent?", "A copy of each message, with a new identifier. So a receiver that ignores repeats handles it again.")
		relays, err := home.Relays(ctx, d.db)
		if err != nil {
			return err
		}
		for lane, n := range sorted.Map(d.sends.lanes) {
			answer := fmt.Sprintf("Its receiver gets %s again, as if new.", units.Plural(n, "message"))
			if d.db.orderOf(lane, relays) != machine.BestEffort {
				answer += " If an ordering key has a newer message by then, weir also sends that message again, so that it " +
					"arrives last."
			}
			d.warn("And in lane "+lane+"?", answer)
		}
		order := Answer{Question: "In which order?", Answer: "In their original order, after the messages that are " +
			"already waiting."}
		if len(d.originals) > action.Portion && !slices.IsSorted(d.originals) {
			order.Warn = true
			order.Answer += " In a replay this large, a message that was once replaced may be sent at the later position of " +
				"its replacement."
		}
		d.Checks = append(d.Checks, order)
	}
	if replay.repeats > 0 {
		answer := "Each message is sent once, so this skips " + units.Plural(replay.repeats, "item") +
			" that earlier replays have enqueued."
		d.Checks = append(d.Checks, Answer{Question: "And earlier replays?", Answer: answer})
	}
	if f.Since.IsZero() {
		return nil
	}
	late, earliest, err := monitor.ReadDeliveredLate(ctx, d.db, f)
	if err == nil && late > 0 {
		d.warn("Is that all?", fmt.Sprintf("No. In this time range, the lane also delivered %s enqueued before the range "+
			"began. To include such messages, begin the range at %s.",
			units.Plural(late, "message"), units.Time(*earliest)))
	}
	return err
}

// replaying returns the step that copies the next messages of a preview.
func (db *Database) replaying(ctx context.Context, p *Preview, by machine.Operator) (action.Step, error) {
	all, err := purpose.Read(ctx, db, db.Settings)
	if err != nil {
		return nil, err
	}
	return copying(ctx, p, func(tx pgx.Tx, a *action.Act, page []*machine.Record) error {
		return replayAll(ctx, tx, page, a.ID, by)
	}), refuseReplay(all, p.lanes()...)
}

func replayAll(ctx context.Context, tx pgx.Tx, messages []*machine.Record, operation int64, by machine.Operator) error {
	var copies []outbox.Item
	var newIDs []int64
	for _, r := range messages {
		copies = append(copies, replayOf(r, operation))
	}
	receipts, err := outbox.Enqueue(ctx, tx, copies...)
	if err != nil {
		return err
	}
	for i, r := range receipts {
		if r.Existing {
			return fmt.Errorf("item %d already has the subject_ref %s: run the preview again", r.ID, copies[i].SubjectRef)
		}
		newIDs = append(newIDs, r.ID)
	}
	return action.RecordReplay(ctx, tx, messages, newIDs, by)
}
