package subscription

import (
	"time"

	"github.com/weir-relay/weir/internal/delivery/handover"
)

// A lane claims nothing else while it runs a move. So a move is handed over only if the one before it was small and quick,
// and it then takes no more rows than the lane is likely to claim.
const (
	handoverPage  = 100
	handoverAfter = 50 * time.Millisecond // the longest statement of the move before
)

// handovers decides which moves are offered to a lane, which then claims their items in the same transaction.
type handovers struct {
	mailboxes map[string]*handover.Mailbox // by lane

	lane  string // of the first item of the latest move that had any
	small bool   // the latest move has succeeded, and was small and quick
}

// HandOverTo lets a follower from NewMover offer its moves at the mailboxes of a relay's lanes. Call it before Run.
func (f *Follower) HandOverTo(mailboxes map[string]*handover.Mailbox) {
	f.mover.handovers.mailboxes = mailboxes
}

// prepare gives a request its mailbox, if it is to be offered. A look that is unlikely to find a row isn't worth a claim.
func (h *handovers) prepare(q *request, expectsRows bool) {
	if h.small && expectsRows && h.mailboxes[h.lane] != nil {
		q.lane = h.lane
		q.mailbox = h.mailboxes[h.lane]
		q.pageSize = min(q.pageSize, handoverPage)
	}
	h.small = false
}

// noteMoved takes in a move that has succeeded.
func (h *handovers) noteMoved(r moved) {
	h.small = !r.more() && r.reached <= handoverPage/2 && r.took < handoverAfter
	if len(r.lanes) > 0 {
		h.lane = r.lanes[0]
	}
}
