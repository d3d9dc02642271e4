package customers

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// The sums reveal a wrong id only when its turn comes, which can take a day. So each customer is looked up once, soon
// after the provider has accepted its first item. A token bucket limits the requests, and the latest customers come
// first. Those for whom it never suffices are left to the sums.

const (
	// The bucket holds so many requests, and in 30 days gets the share 1/newcomersShare of those that are left.
	newcomersAtOnce = 60
	newcomersShare  = 4
	// requestsForOne is the most that rejecting one customer's items takes in one database.
	requestsForOne = 3
	mostWaiting    = 1000
	// commitTakes is how long after its time an acceptance may become visible.
	commitTakes = 10 * time.Second
	// firstLookBack is how far back a look goes at most.
	firstLookBack = 24 * time.Hour
)

// newcomers is what one database keeps between two looks.
type newcomers struct {
	At      time.Time `json:"at"`
	Spent   float64   `json:"spent"`   // of the bucket
	Found   []string  `json:"found"`   // by the latest look; the next one overlaps it
	Waiting []string  `json:"waiting"` // to be looked up
}

// LookUpNew rejects the items of the new customers that the provider has never had. It reads the lane's own database.
func LookUpNew(ctx context.Context, l *lane.Lane) error {
	if _, drops := l.Config.Records.(directory); !drops {
		return nil
	}
	own := l.Own()
	kind := "new_customers/" + l.Config.Exporter
	var n newcomers
	if err := audit.Recall(ctx, own.DB, kind, &n); err != nil {
		return err
	}
	if err := own.ReadClock(ctx); err != nil {
		return err
	}
	last := ledger.Earlier(ledger.Later(n.At, own.Now.Add(-firstLookBack)), own.Now)
	found, err := own.Part().FirstAccepted(ctx, last.Add(-commitTakes))
	if err != nil {
		return err
	}
	found = found[:min(len(found), mostWaiting)]
	unseen := slices.DeleteFunc(slices.Clone(found), func(customer string) bool { return slices.Contains(n.Found, customer) })
	n.Waiting = append(unseen, n.Waiting[:min(len(n.Waiting), mostWaiting-len(unseen))]...)
	n.Found = found
	n.At = own.Now
	err = n.lookUp(ctx, l, own.Now.Sub(last))
	return errors.Join(err, audit.Remember(ctx, own.DB, kind, n))
}

// lookUp refills the bucket for the time that has passed, and asks about as many waiting customers as it allows.
func (n *newcomers) lookUp(ctx context.Context, l *lane.Lane, passed time.Duration) error {
	if len(n.Waiting) == 0 && n.Spent == 0 {
		return nil
	}
	reads := l.Allowance().Lender()
	left, err := reads.Left(ctx)
	if err != nil {
		return err
	}
	perHour := float64(left) / newcomersShare / (30 * 24) / float64(len(l.Config.Databases))
	n.Spent = max(0, n.Spent-perHour*passed.Hours())
	mayAsk := func() bool { return len(n.Waiting) > 0 && min(newcomersAtOnce-int(n.Spent), left) >= requestsForOne }
	if !mayAsk() {
		return nil
	}
	run, err := l.Reach(ctx)
	if err != nil {
		return err
	}
	spend := func() error {
		if left == 0 {
			return lane.ErrInquiries
		}
		left--
		n.Spent++
		return reads.Spend(ctx, 1)
	}
	for mayAsk() {
		customer := n.Waiting[0]
		n.Waiting = n.Waiting[1:]
		if _, err := RejectUnknown(ctx, run, []string{customer}, spend); err != nil {
			n.Waiting = append(n.Waiting, customer) // so that it holds up no other
			return err
		}
	}
	return nil
}
