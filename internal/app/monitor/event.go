package monitor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// Event is something that has happened, for people.
type Event struct {
	At    time.Time `json:"at"`
	Kind  string    `json:"kind"`
	Level string    `json:"level"` // as from problem.Severity.Color
	Lane  string    `json:"lane"`
	Item  int64     `json:"item"`
	Text  string    `json:"text"` // sentences, with names in back quotes
	By    string    `json:"by"`
}

// Note records an event that happens now.
func Note(ctx context.Context, db machine.DB, e Event) error {
	_, err := db.Exec(ctx, `
INSERT INTO weir.events (kind, level, lane, item, text, by)
VALUES ($1, $2, $3, $4, $5, $6)
    ON CONFLICT DO NOTHING`, e.Kind, e.Level, e.Lane, e.Item, sanitize.Line(e.Text), e.By)
	return fetch.Wrap("save an entry for the console's list of events", err)
}

const eventsSQL = `
(SELECT at, kind, level, lane, item, text, by FROM weir.events ORDER BY at DESC LIMIT $1)
  UNION ALL
(SELECT at, 'act', '', '', 0, format('Operation %s, %s: "%s".', id, action, reason), actor FROM weir.acts ORDER BY id DESC LIMIT $1)
  ORDER BY at DESC
  LIMIT $1`

// ReadEvents returns the latest events and acts of people, the newest first. What several relays have told is there once.
func ReadEvents(ctx context.Context, db machine.DB, limit int) ([]Event, error) {
	all, err := asjson.List[Event](ctx, db, "read the console's list of events", eventsSQL, limit*mostWitnesses)
	events := withoutEchoes(all)
	return events[:min(limit, len(events))], err
}

const (
	// mostWitnesses is how many relays may tell each event before the list gets shorter.
	mostWitnesses = 10
	// echoWithin is how much later than the first another relay may notice an event.
	echoWithin = 5 * time.Minute
)

// outdates has, for a kind of event, the kinds of its lane that no longer hold after it.
var outdates = map[string][]string{"paused": {"resumed", "caught up"}, "resumed": {"paused"}}

// withoutEchoes leaves out the events that another relay has told before. Both lists have the newest first. If a relay
// tells the same again, or tells what was outdated, it has happened again.
func withoutEchoes(all []Event) []Event {
	type topic struct{ kind, lane string }
	type telling struct {
		at        time.Time
		witnesses []string
	}
	latest := map[topic]*telling{}
	events := []Event{}
	for _, e := range slices.Backward(all) {
		about := topic{kind: e.Kind, lane: e.Lane}
		ownDoing := e.Kind == "act" || strings.Contains(e.Text, "`"+e.By+"`")
		if t := latest[about]; t != nil && !ownDoing && e.At.Sub(t.at) < echoWithin && !slices.Contains(t.witnesses, e.By) {
			t.witnesses = append(t.witnesses, e.By)
			continue
		}
		latest[about] = &telling{at: e.At, witnesses: []string{e.By}}
		for _, kind := range outdates[e.Kind] {
			delete(latest, topic{kind: kind, lane: e.Lane})
		}
		events = append(events, e)
	}
	slices.Reverse(events)
	return events
}

// tellAgain is the least time between two events of one kind and lane: a pause may come and go every second.
const tellAgain = time.Minute

// mostEvents limits the events that wait to be written.
const mostEvents = 100

// journal turns the differences between a relay's samples into events.
type journal struct {
	events  []Event                 // not written yet
	told    map[[2]string]time.Time // by kind and lane
	paused  map[string]time.Time    // lanes whose pause was told, and since when
	resumed map[string]time.Time    // lanes that are catching up, and since when
}

func newJournal() *journal {
	return &journal{told: map[[2]string]time.Time{}, paused: map[string]time.Time{}, resumed: map[string]time.Time{}}
}

// add adds an event.
func (j *journal) add(s *sample, e Event, format string, args ...any) {
	e.At, e.By, e.Text = s.at, s.Owner, sanitize.Line(fmt.Sprintf(format, args...))
	j.events = append(j.events[max(0, len(j.events)-mostEvents+1):], e)
}

// tell adds an event unless there has just been one like it, and reports whether it did.
func (j *journal) tell(s *sample, e Event, format string, args ...any) bool {
	key := [2]string{e.Kind, e.Lane}
	if s.at.Sub(j.told[key]) < tellAgain {
		return false
	}
	j.told[key] = s.at
	j.add(s, e, format, args...)
	return true
}

// follow tells what has changed since the sample before. r is the report of s.
func (j *journal) follow(before, s *sample, r *Report) {
	switch {
	case s.streams() && !before.streams():
		j.tell(s, Event{Kind: "streams"}, "Relay `%s` took the slot, and now reads the WAL.", s.Owner)
	case !s.streams() && before.streams():
		j.tell(s, Event{Kind: "polls", Level: problem.Warning.Color()},
			"Relay `%s` no longer reads the WAL, and finds items by polling.", s.Owner)
	}
	for _, lane := range s.Unserved {
		if !slices.Contains(before.Unserved, lane) {
			j.tell(s, Event{Kind: "unserved", Level: problem.Page.Color()}, "Items wait for lane `%s`. No relay runs it.", lane)
		}
	}
	if n := s.Halves.Unstaged; n > before.Halves.Unstaged {
		j.tell(s, Event{Kind: "audit", Level: problem.Page.Color()},
			"An audit found %s of the outbox without a delivery state. Such rows are never sent.", units.Plural(n, "row"))
	}
	for _, t := range r.Troubles {
		if !slices.ContainsFunc(before.Troubles, func(k relay.Trouble) bool { return k.Step == t.Step && k.Lane == t.Lane }) {
			j.tell(s, Event{Kind: "trouble " + string(t.Step), Lane: t.Lane, Level: problem.Page.Color()}, "The relay fails at %s: %s", t.Step.Work(), t.Error)
		}
	}
	for i := range s.Lanes {
		j.lane(s, &before.Lanes[i], &s.Lanes[i])
	}
}

func (j *journal) lane(s *sample, was, l *relay.LaneStatus) {
	since, paused := j.paused[l.Name]
	resumed, behind := j.resumed[l.Name]
	switch {
	case l.Paused == control.Paused: // the person's act tells that
	case l.Paused != "" && !paused:
		why := WhyStopped(l.Paused, LastCall(l.Activity.Pause).Cause)
		if j.tell(s, Event{Kind: "paused", Lane: l.Name, Level: problem.Warning.Color(), Item: l.HaltedBy}, "Lane `%s` stopped sending: %s.", l.Name, why) {
			j.paused[l.Name] = s.at
			delete(j.resumed, l.Name)
		}
	case l.Paused == "" && paused:
		j.add(s, Event{Kind: "resumed", Lane: l.Name}, "Lane `%s` sends again, after %s.", l.Name, units.Age(s.at.Sub(since)))
		j.resumed[l.Name] = s.at
		delete(j.paused, l.Name)
	case l.Paused == "" && behind && l.OldestSeconds != nil && *l.OldestSeconds < 5:
		j.add(s, Event{Kind: "caught up", Lane: l.Name}, "Lane `%s` caught up within %s.", l.Name, units.Age(s.at.Sub(resumed)))
		delete(j.resumed, l.Name)
	}
	for _, state := range machine.States {
		if n := l.Attention[state]; n > 0 && was.Attention != nil && was.Attention[state] == 0 {
			j.tell(s, Event{Kind: string(state), Lane: l.Name, Level: problem.Warning.Color()}, "%s of lane `%s` became %s.", units.Plural(n, "item"), l.Name, state)
		}
	}
}
