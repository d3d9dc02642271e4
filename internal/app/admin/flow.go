package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/keyaccount"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/outboxtable"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// Flow is how items flow through relays and lanes, as the database knows it. What isn't known is nil.
type Flow struct {
	monitor.Fleet
	Slot       *Slot                  `json:"slot"`
	Checkpoint *checkpoint.Checkpoint `json:"checkpoint"`
	Lanes      []*Lane                `json:"lanes"`
	// Committed and Sent are the sums over the lanes that relays have.
	Committed *float64 `json:"committed_per_second"`
	Sent      *float64 `json:"sent_per_second"`
	// BacklogErr is why the lanes' open items aren't known.
	BacklogErr error `json:"-"`
	// LagUnknown reports that not all of what waits could be read, so the lanes may be further behind than they say.
	LagUnknown bool `json:"lag_unknown,omitempty"`

	billing   provider.Provider // of the lanes that relays run, or else of the settings
	types     laneTypes
	controls  map[string]control.Lane
	mutedRole string // see monitor.MutedRole; only read if all relays have fallen silent
}

// Lane is a lane that has a relay or items; if no relay runs, also one that is only configured.
type Lane struct {
	monitor.Backlog
	Settings home.Lane `json:"settings"` // of its first relay
	// OnlyMessages reports that it carries no usage.
	OnlyMessages bool `json:"only_messages,omitempty"`
	// InTable is the outbox table whose rows have waited longest for it, or nil.
	InTable *outboxtable.TableLag `json:"waiting_in_table,omitempty"`
	// InUsage says since when raw usage for it is overdue that isn't in an item yet, or is nil.
	InUsage *count.UsageLag `json:"waiting_usage,omitempty"`
	// States has the number of items at the checkpoint, and Waiting the open ones.
	States  map[machine.State]int64 `json:"states"`
	Waiting *int64                  `json:"waiting"`
	// Committed and Sent are items a second. Sent isn't known while one of the relays is silent.
	Committed *float64    `json:"committed_per_second"`
	Sent      *float64    `json:"sent_per_second"`
	Relays    []LaneRelay `json:"-"`
	// Paused is the report of a relay whose breaker is open, or nil.
	Paused *monitor.LaneReport `json:"paused"`
	// PausedBy is a person's pause, or nil. Such a lane has neither Paused nor Delay.
	PausedBy *OperatorPause `json:"paused_by,omitempty"`
	// Delay is why items wait although the lane is neither paused nor halted, or nil.
	Delay *Delay `json:"-"`
	// Configured reports that the settings of whoever looks have the lane.
	Configured bool `json:"-"`
	// Muted reports that relays are connected, but lack the privileges to say which lanes they run.
	Muted bool `json:"-"`
}

// LaneRelay is a relay of a lane.
type LaneRelay struct {
	Owner, Aside string
	Silent, Gone bool
	Report       *monitor.LaneReport
}

// Flow reads the relays, the slot and the lanes, in four statements, or five if no relay reads the slot. Outbox
// tables and pauses take more.
func (db *Database) Flow(ctx context.Context) (f *Flow, err error) {
	f = &Flow{}
	if f.Fleet, err = monitor.ReadFleet(ctx, db); err != nil {
		return nil, err
	}
	if f.fellSilent() {
		f.mutedRole, _ = monitor.MutedRole(ctx, db) // some servers hide pg_stat_activity, and the rest must still show
	}
	name := db.Settings.Replication.Slot
	slot := db.ownSlot
	if r := f.Leader(); r != nil { // whoever looks need not have the relays' settings
		name = cmp.Or(r.Report.Stream.Slot, name)
		slot = db.SlotNamed
	}
	if f.Slot, err = slot(ctx, name); err != nil {
		return nil, err
	}
	counted, found, err := checkpoint.Load(ctx, db, name)
	if err != nil {
		return nil, err
	}
	if found {
		f.Checkpoint = &counted
	}
	all := map[string]*Lane{}
	lane := func(name string) *Lane {
		all[name] = cmp.Or(all[name], &Lane{Lane: name})
		return all[name]
	}
	for name, states := range counted.Counts.Nested() {
		if len(states) > 0 {
			lane(name).States = states
		}
	}
	var started strings.Builder
	for i := range f.Relays {
		r := &f.Relays[i]
		started.WriteString(fmt.Sprintln(r.StartedAt.UnixMicro()))
		// An idle relay that was killed would go unnoticed for longer.
		if r.Streamed && !r.Silent && f.Slot.Exists && !f.Slot.Active {
			r.Report, r.Gone = nil, true
		}
		for name := range r.Lanes {
			lane(name).join(r)
		}
	}
	f.types = db.recentLaneTypes(ctx, started.String())
	if len(f.Relays) == 0 {
		for name := range db.Settings.Lanes {
			if f.types[name].Known() { // not the default, if the database knows other lanes
				lane(name)
			}
		}
	}
	var types []string
	for _, l := range all {
		types = append(types, l.Settings.Type)
	}
	f.billing = cmp.Or(provider.Of(types...), db.Settings.Billing(""))
	var backlogs []monitor.Backlog
	var ordered []string
	for name, l := range db.Settings.Lanes {
		if l.Order == machine.StopTheLine {
			ordered = append(ordered, name)
		}
	}
	backlogs, f.BacklogErr = monitor.ReadBacklogs(ctx, db, f.billing, f.Relays, ordered...)
	for _, b := range backlogs {
		lane(b.Lane).Backlog = b
	}
	if err := db.readPauses(ctx, f, lane); f.BacklogErr == nil {
		f.BacklogErr = err
	}
	for name, l := range sorted.Map(all) {
		l.Configured = db.Settings.Lanes[name] != nil
		l.Muted = f.mutedRole != ""
		l.OnlyMessages = f.types.onlyMessages(name)
		if l.OnlyMessages {
			l.Closes = nil
		}
		f.add(l)
	}
	f.LagUnknown = f.BacklogErr != nil
	f.noteUnreadLag(db.readTableLags(ctx, f))
	f.noteUnreadLag(db.readUsageLags(ctx, f))
	return f, nil
}

// fellSilent reports whether no relay is heard, although not all have stopped in order.
func (f *Flow) fellSilent() bool { return !f.Runs() && len(f.Relays)+len(f.Dead) > 0 }

// plus returns a sum, which isn't known if one of its parts isn't.
func plus(a, b *float64) *float64 {
	if a == nil || b == nil {
		return nil
	}
	return new(*a + *b)
}

func (l *Lane) join(r *monitor.Relay) {
	if len(l.Relays) == 0 {
		l.Settings, l.Sent = r.Lanes[l.Lane], new(0.0)
	}
	member := LaneRelay{Owner: r.Owner, Aside: r.Lanes[l.Lane].Aside, Silent: r.Silent, Gone: r.Gone}
	if r.Report == nil {
		l.Sent = nil
	} else {
		member.Report = new(r.Report.Lanes[l.Lane])
		l.Sent, l.Committed = plus(l.Sent, &member.Report.Sent), cmp.Or(l.Committed, member.Report.Committed)
		first := l.Paused == nil && !member.Report.StandsBy // no item waits for a standby
		if why := member.Report.Paused; why != "" && (first || why == schedule.Unauthorized) {
			l.Paused = member.Report
		}
	}
	l.Relays = append(l.Relays, member)
}

func (f *Flow) add(l *Lane) {
	switch {
	case f.BacklogErr == nil && (l.Since == nil || len(l.Relays) == 0 && l.Open < monitor.MostOpen):
		l.Waiting = &l.Open
	case f.Counts():
		l.Waiting = new(l.States[machine.Pending] + l.States[machine.Leased])
	}
	if len(l.Relays) > 0 {
		if !slices.ContainsFunc(f.Lanes, func(k *Lane) bool { return len(k.Relays) > 0 }) {
			f.Committed, f.Sent = new(0.0), new(0.0)
		}
		f.Committed, f.Sent = plus(f.Committed, l.Committed), plus(f.Sent, l.Sent)
	}
	if l.PausedBy != nil {
		l.Paused = nil
	}
	l.passOverAwaitingSums(f.Now)
	l.passOverHeld(f.Now)
	// Only a call ends a pause, so without items it would be shown for ever. Refused credentials are worth that.
	if p := l.Paused; p != nil && f.BacklogErr == nil && l.Since == nil && p.Paused != schedule.Unauthorized && (p.Paused == schedule.RateLimited || !l.MendsItself()) {
		l.Paused = nil
	}
	if l.Paused != nil && l.Since != nil && l.MendsItself() && failsForSome(l.Paused) {
		l.Paused = nil
	}
	switch {
	case l.Standstill() != "":
	case !l.progress().alive:
		l.Delay = l.mayHaveDied()
	case l.Since != nil:
		l.Delay = l.progress().delay(f.Now)
		l.adviseOnBusyCustomer(f.Age(*l.Since))
		l.adviseOnBusyCalls(f.Age(*l.Since))
	}
	f.Lanes = append(f.Lanes, l)
}

func (l *Lane) progress() progress {
	p := progress{Backlog: l.Backlog, catchUp: l.CatchUp(), provider: l.Provider()}
	p.idle = l.Sent != nil && *l.Sent == 0
	for _, r := range l.Relays {
		p.alive = p.alive || !r.Silent && !r.Gone
		if r.Report != nil {
			p.add(r.Report)
		}
	}
	return p
}

// Counts reports whether the checkpoint's numbers are current: a relay reads the log.
func (f *Flow) Counts() bool { return f.Checkpoint != nil && f.Slot.Active }

// Runs reports whether any relay is heard.
func (f *Flow) Runs() bool {
	return slices.ContainsFunc(f.Relays, func(r monitor.Relay) bool { return !r.Silent })
}

// Age returns the time since t, by the database's clock.
func (f *Flow) Age(t time.Time) time.Duration { return max(0, f.Now.Sub(t)) }

// Runs reports whether any of the lane's relays is heard.
func (l *Lane) Runs() bool {
	return slices.ContainsFunc(l.Relays, func(r LaneRelay) bool { return !r.Silent })
}

// Unknown reports that neither a relay nor the settings have the lane.
func (l *Lane) Unknown() bool { return len(l.Relays) == 0 && !l.Configured }

// anyDestination names where a lane sends to, unless that is a billing provider.
const anyDestination = "the destination"

// Provider names where the lane sends to.
func (l *Lane) Provider() string {
	return cmp.Or(provider.Of(l.Settings.Type).Name, anyDestination)
}

// Provider names the billing providers of the lanes that relays run, or else of the settings.
func (f *Flow) Provider() string { return cmp.Or(f.billing, provider.Default).Name }

// Standstill says in a few words why the lane's items wait, or is "".
func (l *Lane) Standstill() string {
	switch {
	case l.Muted:
		return "relays lack privileges"
	case !l.Runs():
		return "no relay runs it"
	case l.PausedBy != nil:
		return "paused by " + l.PausedBy.Actor
	case l.HaltedBy != 0:
		return "halted by an item"
	case l.Paused != nil:
		return "can't send: " + l.Paused.WhyStopped()
	case l.Delay != nil:
		return l.Delay.Brief
	case l.StalledInTable():
		return "rows wait in " + l.InTable.Table
	}
	return ""
}

// Color returns the class by which the console shows the lane's standstill, or "" if that doesn't matter.
func (l *Lane) Color() string {
	switch {
	case !l.Runs() && l.Since != nil, l.Paused != nil && !l.MendsItself():
		return problem.Page.Color()
	case l.HaltedBy != 0 || l.Paused != nil || l.PausedBy != nil:
		return problem.Warning.Color()
	case l.Delay != nil:
		return l.Delay.Severity.Color()
	case l.StalledInTable():
		return problem.Warning.Color()
	}
	return ""
}

// failure returns the last error of a paused lane that doesn't bill, or "". Such lanes pause for many more causes than the
// breaker has reasons.
func (l *Lane) failure() string {
	if provider.Of(l.Settings.Type).Bills() {
		return ""
	}
	return strings.TrimSuffix(l.lastCall().Cause, ".")
}

// lastCall returns a paused lane's last failed call, which is zero if none is known.
func (l *Lane) lastCall() relay.FailedCall { return monitor.LastCall(l.Paused.Pause) }

// Cause says why a paused lane is.
func (l *Lane) Cause() string {
	if failure := l.failure(); failure != "" {
		return "its calls fail with " + failure
	}
	return l.briefCause()
}

// briefCause is Cause without the details of an error.
func (l *Lane) briefCause() string {
	if code, _, _ := strings.Cut(l.failure(), ":"); code != "" {
		return "sends fail with " + code
	}
	if l.keyHidesAccount() {
		return l.Provider() + " doesn't say which account the new API key belongs to"
	}
	if answer := monitor.Answer(l.lastCall().Cause); answer != "" && l.Paused.Paused == schedule.Unreachable {
		return l.Provider() + " answers with " + answer
	}
	return l.Provider() + map[string]string{
		schedule.Unreachable:  " doesn't answer",
		schedule.Unauthorized: " refuses weir's credentials",
		schedule.RateLimited:  " asks for fewer calls",
	}[l.Paused.Paused]
}

// keyHidesAccount reports whether a lane is paused since the provider takes its key, but doesn't name the key's account.
func (l *Lane) keyHidesAccount() bool {
	return strings.HasPrefix(l.lastCall().Cause, keyaccount.HiddenCode)
}

// Mend says what a person must do for a paused lane, without a full stop. It is "" if the lane goes on by itself.
func (l *Lane) Mend() string {
	code, _, _ := strings.Cut(l.failure(), ":")
	switch known := reasons[code]; {
	case known.place == inBroker:
		return known.Mend
	case l.Paused.Paused != schedule.Unauthorized:
		return ""
	case l.keyHidesAccount():
		return "To go on, " + keyaccount.HiddenFix
	case code != "":
		return "Give the lane's user access at the destination, or put valid credentials into the lane's settings"
	}
	return "Put a valid key into the lane's key file. If the API key is in the settings instead, change it there and restart the relays"
}

// WhereToLook says where to look for the cause, if a lane that mends itself can't send for long.
func (l *Lane) WhereToLook() string { return whereToLook(l.Provider(), l.lastCall().Cause) }

// whereToLook returns a sentence with the next step, for calls that keep failing with an error.
func whereToLook(destination, failure string) string {
	answer := monitor.Answer(failure)
	switch {
	case answer == "":
		return "Check whether " + destination + " is down, and whether the relays' hosts reach the lane's URL."
	case destination == anyDestination:
		return "The lane's URL answers with " + answer + ", so look for the error in the log of that server."
	}
	return "The lane's URL answers with " + answer + ", so look at the status page of " + destination + "."
}

// MendsItself reports whether a paused lane goes on without a person.
func (l *Lane) MendsItself() bool { return l.Mend() == "" }

// Allowed returns how many items a second the lane's relays may send, or 0 if no limit is known.
func (l *Lane) Allowed() (rate float64) {
	for _, r := range l.Relays {
		if r.Report == nil || r.Report.Rate == 0 || r.Report.Overflows {
			return 0
		}
		rate = max(rate, r.Report.Rate*float64(r.Report.Batch)) // the provider's limit is for all relays together
	}
	return rate
}

// CatchUp estimates how long the waiting items take: at the present rate, or after a pause at the allowed one. It is 0
// if that can't be told.
func (l *Lane) CatchUp() time.Duration {
	if l.Waiting == nil || *l.Waiting == 0 || l.Committed == nil || l.Sent == nil || l.HaltedBy != 0 {
		return 0
	}
	rate := *l.Sent
	if l.Paused != nil {
		rate = l.Allowed()
	}
	if rate-*l.Committed < 0.1 {
		return 0
	}
	return time.Duration(max(1, float64(*l.Waiting)/(rate-*l.Committed))) * time.Second
}
