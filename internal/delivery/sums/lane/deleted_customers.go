package lane

import (
	"context"
	"errors"
	"time"
)

// deletions are Records that can tell a deleted customer from one that never existed, which is a mistake to be fixed.
type deletions interface {
	// Deleted returns by when each of the customers was deleted, if it was, also beside an error.
	Deleted(ctx context.Context, customers []string, now time.Time, spend func() error) (map[string]time.Time, error)
}

// InquiriesAtOnce limits a round's requests about customers. With a key of another account, all are refused.
const InquiriesAtOnce = 20

// ErrInquiries is returned by the function of Inquiries once its requests are used up. Test with errors.Is.
var ErrInquiries = errors.New("weir has used up its allowance of requests for looking up customers")

// Inquiries returns a function that takes a request from the allowance, up to most times, or returns ErrInquiries.
func (l *Lane) Inquiries(ctx context.Context, most int) (spend func() error, err error) {
	reads := l.Allowance().Lender()
	left, err := reads.Left(ctx)
	left = min(left, most)
	return func() error {
		if left--; left < 0 {
			return ErrInquiries
		}
		return reads.Spend(ctx, 1)
	}, err
}

// DeletedAmong returns by when each of some customers was deleted, as far as that is known, also beside an error.
func (d *Shard) DeletedAmong(ctx context.Context, customers []string) (map[string]time.Time, error) {
	records, tells := d.Config.Records.(deletions)
	if !tells || len(customers) == 0 {
		return nil, nil
	}
	spend, err := d.Inquiries(ctx, InquiriesAtOnce)
	if err != nil {
		return nil, err
	}
	deleted, err := records.Deleted(ctx, customers, d.Now, spend)
	if errors.Is(err, ErrInquiries) {
		err = nil
	}
	return deleted, err
}
