package relay

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// heedPeers completes the outcomes of a call, before they are settled. An item is quarantined only if every relay that
// might send it has refused it, by a reading of the relays from after its claim.
func (l *lane) heedPeers(ctx context.Context, items []machine.Item, outcomes []exporter.Outcome, on lease) {
	if l.peers == nil {
		return
	}
	ctx = context.WithoutCancel(ctx)
	current := sync.OnceValue(func() bool { return l.peers.UnalteredSince(ctx, on.until.Add(-l.store.Policy().Lease)) })
	for i := range outcomes {
		switch o := &outcomes[i]; {
		case o.Kind == exporter.Accepted && items[i].Mode == "live":
			l.peers.RecordDestination(ctx, l.name)
		case o.Kind != exporter.Quarantined:
		case !current():
			*o = handedBack(peerDelay, "another relay may be able to send it")
		default:
			ours, others := l.peers.Scopes(l.name)
			rival := slices.ContainsFunc(others, func(s machine.Scope) bool { return s.Rules != ours.Rules && s.Overlaps(ours) })
			if cause, first := items[i].RefusedBy(ours, o.Code); rival && first {
				*o = handedBack(0, cause.Detail)
				o.Code = cause.Code
			}
		}
	}
}

// peerDelay is the pause before an item is claimed again that was claimed by an old view of the relays.
const peerDelay = 200 * time.Millisecond
