package relay

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/keyaccount"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/presence"
	"github.com/weir-relay/weir/internal/delivery/takeover"
)

// This file connects a relay to package presence, by which the relays on a database learn of each other through
// weir.relays. It decides what this relay reports there, and how it reacts to the others' reports.

func newPresence(r *Relay) *presence.Presence {
	c := r.config
	me := home.Relay{
		Owner:     c.Owner,
		Version:   c.Version,
		StartedAt: time.Now().Truncate(time.Microsecond),
		Lanes:     map[string]home.Lane{},
		Meters:    c.ties().Meters,
		Unnamed:   c.ties().NeedsHome && c.Home == "",
	}
	for _, l := range c.Lanes {
		lane := Describe(l.Type, l.Exporter)
		lane.Order = l.Order
		lane.Bills = l.Bills
		lane.Rules = fmt.Sprintf("%.4x", sha256.Sum256([]byte(c.Version+"\x00"+lane.Rules)))
		me.Lanes[l.Name] = lane
	}
	return presence.New(c.Pool, r.store, c.Logger, me, presenceHost{r})
}

// presenceHost adapts a Relay to presence.Host.
type presenceHost struct{ relay *Relay }

func (h presenceHost) Describe(ctx context.Context, lanes map[string]home.Lane) {
	lock := h.relay.lifeline.Lock(ctx)
	for _, l := range h.relay.lanes {
		lane := lanes[l.name]
		lane.Takeover = takeover.Offer(lock, l.takeoverDelay())
		lane.Bid = l.election.Offer()
		lane.Waits = l.waits()
		lane.Elsewhere = l.observers.notices.sentElsewhere()
		lane.ElsewhereItem, lane.ElsewhereKind = l.observers.notices.latestSentElsewhere()
		if placed, ok := l.sender.exporter.(exporter.Placed); ok {
			lane.Place = placed.Place()
		}
		lanes[l.name] = lane
	}
}

func (h presenceHost) Saw(me home.Relay, others []home.Relay) {
	h.relay.home.Saw(others)
	for _, l := range h.relay.lanes {
		l.election.Saw(me, others)
	}
}

// Reported is called after each report to weir.relays. It records a Trouble if the report has failed, and one for each
// lane in which this relay may not send. A lane that only waits to learn its account is shown as paused instead.
func (h presenceHost) Reported(err error) {
	r := h.relay
	if err == nil {
		r.trouble.works(r.log, "", StepRelays)
	} else {
		r.trouble.failed(r.log, "", StepRelays, "weir.relays not updated; others may think that this relay has ended", err)
	}
	for _, l := range r.lanes {
		log := l.log
		if r.trouble.fails("", StepRelays) {
			log = slog.New(slog.DiscardHandler) // the cause has been logged already
		}
		l.sender.account.wake()
		if why, _ := r.peers.Holds(l.name); why != "" && !keyaccount.IsUnread(why) {
			r.trouble.failed(log, l.name, StepPlace, "this relay sends nothing in the lane", errors.New(why))
		} else {
			r.trouble.works(l.log, l.name, StepPlace)
		}
	}
}

func (h presenceHost) ScopesChanged() { h.relay.due.Sweep(due.RelaysChanged) }

func (h presenceHost) ClaimedIn() string { return h.relay.home.ClaimedIn() }

// waits returns why the lane's items wait, and what to do, or "" if they don't.
func (l *lane) waits() string {
	var why []string
	if t, found := l.trouble.blockingTrouble(troubledAfter); found && (t.Lane == "" || t.Lane == l.name) {
		why = append(why, "can't send: "+t.String())
	}
	if t, found := l.trouble.of(l.name, StepRow); found {
		why = append(why, "has items that wait: "+t.Error+" → "+t.Fix)
	}
	if len(why) > 0 {
		return strings.Join(why, "; and it ")
	}
	if l.election.StandsBy() { // another relay sends the lane, so no item waits for this one
		return ""
	}
	if why := l.sender.old.Waits(); why != "" {
		return why
	}
	s := l.status()
	if s.HaltedBy != 0 || s.Paused == control.Paused {
		return "" // everybody can read these two reasons from the database itself
	}
	return s.Standstill()
}
