package follow

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
)

// Upkeep does for a relay what a trigger can't do in the application's transaction.
type Upkeep struct {
	DB       *connect.Pool
	reviewed time.Time
}

// reviewEvery is long, since a review may read all raw usage.
const reviewEvery = 10 * time.Minute

// Run bills the rows whose parent came after them. Now and then it also corrects refunds, settles changes of rows that
// other settings have billed, and forgets ended rows.
func (u *Upkeep) Run(ctx context.Context) error {
	_, err := patiently(ctx, u.DB, time.Second, `SELECT weir.find_tenants(false)::text`)
	if err == nil && time.Since(u.reviewed) > reviewEvery {
		if _, err = patiently(ctx, u.DB, time.Second, `SELECT weir.review_rows()::text`); err == nil {
			u.reviewed = time.Now()
		}
	}
	return err
}
