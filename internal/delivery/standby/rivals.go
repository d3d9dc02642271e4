package standby

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/home"
)

// rival is a relay that takes part in the lane's election.
type rival struct {
	owner     string
	startedAt time.Time // identifies the process
	home.Bid
}

// rivalOf returns another relay as a rival. isRival is false if that relay has made no bid, sends nothing in the lane, or
// sends other items than this relay.
func rivalOf(owner string, startedAt time.Time, theirs, ours home.Lane) (_ rival, isRival bool) {
	sameItems := theirs.Equal(ours.Scope) && theirs.Rules == ours.Rules
	if theirs.Bid == nil || theirs.Aside != "" || !sameItems {
		return rival{}, false
	}
	return rival{owner: owner, startedAt: startedAt, Bid: *theirs.Bid}, true
}

func (r rival) same(other rival) bool {
	return r.startedAt.Equal(other.startedAt) && r.Bid == other.Bid
}

// senderAmong returns the rival that sends instead of me, if there is one.
func senderAmong(me rival, rivals []rival) (sender rival, found bool) {
	sender = slices.MaxFunc(append([]rival{me}, rivals...), func(a, b rival) int {
		return cmp.Or(cmp.Compare(a.Term, b.Term), b.startedAt.Compare(a.startedAt))
	})
	return sender, !sender.startedAt.Equal(me.startedAt)
}
