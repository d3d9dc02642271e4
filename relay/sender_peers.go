package relay

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// adjustForPeers adjusts the outcomes of a call for the other relays, before they are saved. Relays may differ in
// mapping or version, so an item is quarantined only if every relay that might send it has refused it. Otherwise it is
// handed back. The list of relays must have been read after the item's claim. adjustForPeers also records the lane's
// destination when an item in live mode is accepted.
func (s *sender) adjustForPeers(ctx context.Context, items []machine.Item, outcomes []exporter.Outcome, on lease) {
	if s.peers == nil {
		return
	}
	ctx = context.WithoutCancel(ctx)
	current := sync.OnceValue(func() bool { return s.peers.UnalteredSince(ctx, on.began) })
	for i := range outcomes {
		switch o := &outcomes[i]; {
		case o.Kind == exporter.Accepted && items[i].Mode == "live":
			s.peers.RecordDestination(ctx, s.name)
		case o.Kind != exporter.Quarantined:
		case !current():
			*o = handedBack(peerDelay, "this relay couldn't send the item, and put it back in case another relay can")
		default:
			ours, others := s.peers.Scopes(s.name)
			rival := slices.ContainsFunc(others, func(other machine.Scope) bool { return other.Rules != ours.Rules && other.Overlaps(ours) })
			if cause, first := items[i].RefusedBy(ours, o.Code); rival && first {
				*o = handedBack(0, cause.Detail)
				o.Code = cause.Code
			}
		}
	}
}

// peerDelay is the delay of an item that was handed back because it was claimed with an outdated list of relays.
const peerDelay = 200 * time.Millisecond
