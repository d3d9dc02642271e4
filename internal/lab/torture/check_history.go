package torture

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
)

// checkHistory is the part of make torture's check that looks at the transitions between an item's versions.
func (w *world) checkHistory(r row, versions []*version, decisions []decision) {
	calls := w.provider.seen(r.identifier)
	checks := w.provider.seenChecks()
	var claim *version // the current claim
	var before *version
	for _, v := range versions {
		why, renewed := "", v.from == machine.Leased && v.state == machine.Leased && before != nil && !v.takesOver(before)
		switch {
		case before == nil:
			why = misborn(v)
		case v.insert:
			why = "it was inserted twice"
		case v.from != before.state:
			why = "it left another state than it says"
		case !possible(v.from, v.state):
			why = "the machine has no such transition"
		case renewed:
			why = w.misrenewed(before, v)
		case v.from == machine.Pending && (v.state == machine.Pending || v.state == machine.Uncertain):
			why = w.misjudged(r, before, v)
		case v.state == machine.Leased:
			why = misclaimed(before, v)
		case before.insert && v.state == machine.Quarantined && v.lsn == before.lsn: // quarantined by the transaction that enqueued it
		case v.state == machine.Confirmed && w.copied: // reconciling is off, except for the hours that a copy leaves in doubt
		case v.from != machine.Leased:
			if len(decisions) == 0 || decisions[0] != (decision{v.from, v.state}) {
				why = "it left a state that only a person takes it out of, and no record says who did"
				break
			}
			decisions = decisions[1:]
		default:
			why = missettled(before, v)
			if why == "" && v.from == machine.Leased && !w.stepped && !keptBackByCheck(claim, v, checks) {
				why = usurped(claim, v, calls)
			}
			if why == "" && v.state == machine.Accepted && !w.stepped && w.sentOld(r, claim) {
				why = "it was sent although it was old"
			}
		}
		if v.state == machine.Leased && !renewed {
			claim = v
		}
		if why != "" {
			w.fail("item %d: %s:\n  %v\n  %v", v.id, why, before, v)
		}
		before = v
	}
	if len(decisions) > 0 {
		w.fail("item with identifier %s: the records have what never happened: %v", r.identifier, decisions)
	}
}

// decision is what a person did with an item.
type decision struct{ from, to machine.State }

func (w *world) readDecisions(ctx context.Context) (map[int64][]decision, error) {
	rows, _ := w.db().Query(ctx, `SELECT item_id, from_state, to_state FROM weir.operations WHERE actor = $1 ORDER BY id`, person)
	all := map[int64][]decision{}
	var id int64
	var d decision
	_, err := pgx.ForEachRow(rows, []any{&id, &d.from, &d.to}, func() error {
		all[id] = append(all[id], d)
		return nil
	})
	return all, err
}

// misborn returns what is wrong with a first version, or "".
func misborn(v *version) string {
	if !v.insert || v.from != machine.None || v.token != 0 || v.attempts != 0 || v.state != machine.Pending && v.state != machine.Quarantined {
		return "it began in the middle"
	}
	return ""
}

func possible(from, to machine.State) bool {
	return slices.ContainsFunc(machine.Table, func(t machine.Transition) bool { return t.From == from && t.To == to })
}

// misclaimed returns what is wrong with a claim, or "".
func misclaimed(before, v *version) string {
	switch {
	case v.token <= before.token:
		return "a claim didn't raise the token"
	case v.attempts != before.attempts+1:
		return "a claim did not count"
	case before.state == machine.Pending && v.commit.Before(before.next):
		return "it was claimed before it was due"
	case before.state == machine.Leased && v.commit.Before(before.expires):
		return "it was claimed while its lease held"
	case !before.first.IsZero() && !v.first.Equal(before.first):
		return "a later claim moved the first attempt"
	case v.first.IsZero() || v.owner == "":
		return "a claim without an owner or a first attempt"
	}
	return ""
}

// misrenewed returns what is wrong with a new end of a lease, or "". A lease may end early if its owner has died or lost a
// connection, which doesn't happen before the faults begin.
func (w *world) misrenewed(before, v *version) string {
	switch {
	case v.owner != before.owner || v.attempts != before.attempts || !v.first.Equal(before.first):
		return "a claim didn't raise the token, or a renewal did more than move the end of the lease"
	case v.expires.Before(before.expires) && !w.stepped && v.commit.Before(w.faultsBegan):
		return "its lease was ended early, although nothing had happened to its owner"
	}
	return ""
}

// missettled returns what is wrong with any other transition, or "".
func missettled(before, v *version) string {
	switch {
	case v.token != before.token:
		return "the token changed without a claim"
	case v.attempts > before.attempts || v.attempts < before.attempts-1:
		return "attempts changed without a claim"
	case !v.first.IsZero() && !v.first.Equal(before.first):
		return "the first attempt moved"
	}
	return ""
}

// unsent are the codes of outcomes without a request to the provider, or without any response.
var unsent = []string{"handed_back", "unreachable", "cancelled", "exhausted", "past_horizon", "timestamp_ahead", "exporter_",
	machine.CodeAwaitingSums, machine.CodeRefusedBy, string(noValue), string(wrongMode), string(tooOld)}

// usurped returns why a settle can't come from the relay that held the lease: the provider didn't give it the response,
// under this claim, on which the settle is based. This finds outcomes that are carried past their lease, although the
// row's own columns look right.
func usurped(claim, v *version, calls []call) string {
	cause := strings.TrimPrefix(strings.TrimPrefix(v.lastError, "attempts exhausted: "), "horizon reached: ")
	for _, code := range unsent {
		if v.state != machine.Accepted && strings.HasPrefix(cause, code) {
			return ""
		}
	}
	// The stream had no time left or no session, or the item waits for an earlier level. No request with the item has left,
	// so it can't have cost an attempt.
	withheld := strings.HasPrefix(cause, "paced") || strings.Contains(cause, "couldn't log in to Stripe's meter event stream") ||
		strings.HasPrefix(cause, "earlier_level") || strings.HasPrefix(cause, "order_unread")
	if withheld && v.state == machine.Pending && v.attempts < claim.attempts {
		return ""
	}
	// If a relay was frozen before its request left, it wakes up to a timeout that the provider knows nothing about.
	// But such a timeout takes its full time, under the claim that it settles.
	if strings.HasPrefix(cause, "timeout") && v.state != machine.Accepted && v.commit.Sub(claim.commit) >= callTimeout {
		return ""
	}
	ref := strings.Replace(v.providerRef, "duplicate? duplicate", "duplicate", 1)
	ref = strings.TrimPrefix(strings.TrimPrefix(strings.Replace(ref, "duplicate?", "duplicate", 1), "duplicate "), "stream ")
	for _, c := range calls {
		if c.under(claim, v) && (v.state != machine.Accepted || c.ref == ref) {
			return ""
		}
	}
	return "it was settled with an answer that the holder of its lease was not given"
}

// keptBackByCheck reports whether a settle is based on a check that the holder of the lease made instead of sending the
// item. Then the item waits again without having used an attempt, and its error names the check's response if there was one.
func keptBackByCheck(claim, v *version, checks []call) bool {
	if v.state != machine.Pending || v.attempts >= claim.attempts {
		return false
	}
	return slices.ContainsFunc(checks, func(c call) bool { return c.under(claim, v) && strings.Contains(v.lastError, c.ref) })
}

// under reports whether the owner of a claim made the call between that claim and its settle.
func (c call) under(claim, settle *version) bool {
	const slack = time.Millisecond // the server truncates its times to microseconds
	return c.relay == ownerIndex(claim.owner) && !c.received.Before(claim.commit.Add(-slack)) && !c.received.After(settle.commit.Add(slack))
}

// sight is when an item becomes visible to everybody after its commit, by the server's clock. A commit may wait for a
// standby, and a claim sees only what was visible when it began.
const sight = 3 * time.Second

// line returns the line in which an item waits, or "" if it waits for no other item.
func (p *Plan) line(it Item) string {
	switch {
	case p.Order == machine.PerKey && it.Key != "":
		return it.Source + "/" + it.Key
	case p.Order == machine.PerSource:
		return it.Source
	case p.Order == machine.StopTheLine:
		return "all"
	}
	return ""
}

// checkOrder checks, in lanes that keep an order, that no item overtook an earlier one in its line that was open and had
// been visible for long. An item may be claimed then only in one run with the earlier one, and sent only after the
// provider has got that one, which the run must then settle as accepted if it settles it at all.
func (w *world) checkOrder(rows map[string]row) {
	lines := map[string][]row{}
	for identifier, r := range rows {
		if line := w.plan.line(w.truth.committed[identifier]); line != "" {
			lines[line] = append(lines[line], r)
		}
	}
	followers := 0
	for line, items := range lines {
		slices.SortFunc(items, func(a, b row) int { return cmp.Compare(a.id, b.id) })
		for i, r := range items {
			for _, v := range w.history.rows[r.id] {
				if v.state != machine.Leased || w.claimIn(r.id, v.lsn) == nil {
					continue
				}
				follows := false
				for _, earlier := range items[:i] {
					switch {
					case w.plan.Order != machine.StopTheLine && w.claimIn(earlier.id, v.lsn) != nil:
						follows = true
						if why := w.overtook(r, earlier, v); why != "" {
							w.fail("item %d was sent in the run of %s although item %d, which is before it in line %s, %s", r.id, clock(v.commit), earlier.id, line, why)
						}
					case w.blocks(earlier.id, v.commit):
						w.fail("item %d was claimed at %s while item %d, which is before it in line %s, was not done", r.id, clock(v.commit), earlier.id, line)
					}
				}
				if follows {
					followers++
				}
			}
		}
	}
	if len(lines) > 0 {
		w.journal.note("order: %d items were claimed behind others in their runs", followers)
	}
}

// claimIn returns the versions of an item from its claim in a transaction up to its next claim. It returns nil if the
// transaction didn't claim it.
func (w *world) claimIn(id int64, transaction pglogrepl.LSN) []*version {
	all := w.history.rows[id]
	for i := 1; i < len(all); i++ {
		if all[i].lsn == transaction && all[i].state == machine.Leased && all[i].token != all[i-1].token {
			end := i + 1
			for end < len(all) && all[end].token == all[i].token {
				end++
			}
			return all[i:end]
		}
	}
	return nil
}

// overtook returns why an item of a run must not have been sent when it was, or "". claim is the item's.
func (w *world) overtook(r, earlier row, claim *version) string {
	if w.stepped { // the provider's clock and the server's differ
		return ""
	}
	// The run has sent the item if its relay did so before the claim was over.
	until := claim.expires
	if own := w.claimIn(r.id, claim.lsn); len(own) > 1 && own[1].commit.Before(until) {
		until = own[1].commit
	}
	for _, c := range w.provider.seen(r.identifier) {
		if c.relay != ownerIndex(claim.owner) || c.received.Before(claim.commit) || c.received.After(until) {
			continue
		}
		if !slices.ContainsFunc(w.provider.seen(earlier.identifier), func(e call) bool { return e.relay == c.relay && e.received.Before(c.received) }) {
			return "had not been sent"
		}
		for _, v := range w.claimIn(earlier.id, claim.lsn) {
			if v.from == machine.Leased && v.state != machine.Leased && v.state != machine.Accepted {
				return "became " + string(v.state)
			}
		}
	}
	return ""
}

// blocks reports whether an item held back those behind it at that time, and had been visible for long.
func (w *world) blocks(id int64, at time.Time) bool {
	var since time.Time // zero if it doesn't
	for _, v := range w.history.rows[id] {
		if v.commit.After(at) {
			break
		}
		// A line that stops also stops for an item that was sent and waits for a person.
		waits := w.plan.Order == machine.StopTheLine && v.token > 0 && !v.abandoned &&
			slices.Contains([]machine.State{machine.Uncertain, machine.Rejected, machine.Quarantined}, v.state)
		switch {
		case !v.state.Open() && !waits:
			since = time.Time{}
		case since.IsZero():
			since = v.commit
		}
	}
	return !since.IsZero() && since.Add(sight).Before(at)
}
