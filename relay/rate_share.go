package relay

import "github.com/weir-relay/weir/home"

// shareRate gives the lane an equal part of its exporter's rate. Of 950 calls a second, each of two relays gets 475.
// A relay that stands aside gets no part, nor does one for another mode or account.
func (l *lane) shareRate(me home.Relay, others []home.Relay) {
	if l.sharedRate == nil {
		return
	}
	senders := 1
	for _, other := range others {
		theirs, both := other.Lanes[l.name]
		if both && theirs.Aside == "" && theirs.Overlaps(me.Lanes[l.name].Scope) {
			senders++
		}
	}
	l.sharedRate.Set(l.limits.Rate / float64(senders))
}
