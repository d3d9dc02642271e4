package homewatch

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/machine"
)

// This file has what a relay remembers of its history, and tells the next one: see home.Witness.

// memory is guarded by the watch's lock.
type memory struct {
	history  string                  // in which the relay has last had a store
	attended time.Time               // the time that it last wrote to weir.home
	claims   map[string]machine.Item // the latest of each lane in that history
	others   []home.Relay            // as of its latest report

	foundAt     time.Time // when the latest check began that found that history
	synchronous bool      // its commits then waited for a standby

	leftAt      time.Time // when it found the database in another history; zero while it hasn't
	testifiedIn string    // the history that has all those claims, or ""
}

// awaitOthers is how long a relay waits for the others to reach a new primary. It then assumes that claims are lost.
const awaitOthers = 15 * time.Second

// Claimed notes the items of a claim. It returns false if they must not be sent, since the relay has meanwhile told another
// history what it has claimed.
func (h *Watch) Claimed(items []machine.Item) (maySend bool) {
	if len(items) == 0 {
		return true
	}
	last := &items[0]
	for i := range items {
		if items[i].ClaimedAt.After(last.ClaimedAt) {
			last = &items[i]
		}
	}
	claim := machine.Item{ID: last.ID, Token: last.Token, InsertedAt: last.InsertedAt, ClaimedAt: last.ClaimedAt}
	h.mu.Lock()
	defer h.mu.Unlock()
	m := &h.memory
	if !m.leftAt.IsZero() || m.history != "" && m.history != last.History {
		return false
	}
	m.claims[last.Exporter] = claim
	if last.Route != machine.NoRoute {
		// weir.home is updated too seldom to expose a backup that is only seconds old, and the items that it lacks may have
		// taken either route.
		h.claimed.Store(&claim)
	}
	return true
}

// ClaimedIn returns the history of the relay's latest claims, or "" if it has made none.
func (h *Watch) ClaimedIn() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.memory.claims) == 0 {
		return ""
	}
	return h.memory.history
}

// Saw takes the other relays that a report has found. If one is new, the relay attends.
func (h *Watch) Saw(others []home.Relay) {
	h.mu.Lock()
	known := h.memory.others
	h.memory.others = others
	h.mu.Unlock()
	for _, other := range others {
		if !slices.ContainsFunc(known, func(k home.Relay) bool { return k.StartedAt.Equal(other.StartedAt) }) {
			h.met.Store(true)
			h.checkSoon()
		}
	}
}

// leave ends the relay's work in its history, if a check has found another. It returns what the relay remembers.
func (h *Watch) leave(status Status) home.Witness {
	h.mu.Lock()
	m := &h.memory
	leaves := m.history != status.History
	if leaves && m.leftAt.IsZero() {
		m.leftAt = time.Now()
	}
	w := home.Witness{StartedAt: h.StartedAt, History: m.history, Attended: m.attended, Claims: slices.Collect(maps.Values(m.claims))}
	w.SawItEnd = m.synchronous || h.RetiredAt != nil && h.RetiredAt().After(m.foundAt)
	h.mu.Unlock()
	if leaves {
		h.Update(nil, status)
	}
	return w
}

// adopt makes a new history the home, unless other relays have yet to say whether it has their claims.
func (h *Watch) adopt(ctx context.Context, found home.Finding, w home.Witness) error {
	loss, err := h.Looker.Testify(ctx, found, w)
	if err != nil {
		return err
	}
	history := found.Server.History.String()
	h.mu.Lock()
	if loss != home.MayLack {
		h.memory.testifiedIn = history
	}
	waited := time.Since(h.memory.leftAt)
	h.mu.Unlock()
	if loss == home.Undecided && waited < min(awaitOthers, h.base.Policy().Horizon/4) {
		return nil
	}
	h.Suspect()                                                                       // check again after the adoption
	if err := h.Looker.Continue(ctx, found, w, loss); errors.Is(err, home.ErrMoved) { // another relay was first
		return nil
	} else if err != nil {
		return err
	}
	h.witness.Store(nil)
	if loss == home.LacksNone {
		h.log.Info("this database "+found.Kind.String()+", and has a record of every item that was sent; weir continues",
			"history", history)
		return nil
	}
	h.log.Warn("this database "+found.Kind.String()+"; weir continues", "history", history,
		"hint", "commits may be lost. Items become uncertain if the former database may have sent them, "+
			"and their deduplication window has passed: run weir status")
	return nil
}

// arrive has the relay work in the home that a check has found. It returns true if it has first recorded a gap there, so
// that the finding is out of date.
func (h *Watch) arrive(ctx context.Context, found home.Finding, w home.Witness, began time.Time) (recorded bool, err error) {
	history := found.Server.History.String()
	h.mu.Lock()
	isLate := w.History != history && h.memory.testifiedIn != history
	h.mu.Unlock()
	if isLate {
		if recorded, err = h.Looker.ReportLate(ctx, found, w); err != nil {
			return false, err
		}
	}
	if recorded {
		h.log.Warn("this relay has sent items from the former primary that this database may have no record of; weir continues",
			"history", history, "hint", "run weir status")
		return true, nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	m := &h.memory
	if m.history != history {
		clear(m.claims)
	}
	m.history = history
	m.foundAt = began
	m.synchronous = found.Server.Synchronous
	m.leftAt = time.Time{}
	m.testifiedIn = ""
	return false, nil
}
