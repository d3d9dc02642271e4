package count

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/job"
)

// Once counts all usage that is there, enqueues the items of the windows that are due, removes old usage, and returns.
// If another relay is counting, it waits for its turn, for up to a minute. Don't call it while Run is running.
//
// It returns an error if usage is left uncounted, or if rows differ from what was counted. It does the rest all the same.
func (c *Counter) Once(ctx context.Context) error {
	c.once = true
	defer func() { c.once = false }()
	err := c.countAll(ctx)
	if ended := store.ExecAlone(ctx, c.DB, endedSQL); ended != nil {
		return cmp.Or(err, fmt.Errorf("find windows that have ended: %w", ended))
	}
	if err == nil {
		err = c.countAll(ctx)
	} else {
		c.count(ctx, 0) // for the other sources; it doesn't wait for a lock again
	}
	runner := job.Runner{Logger: c.log()}
	runner.Once(ctx, c.retention(time.Millisecond))
	if len(c.drift) > 0 {
		err = errors.Join(err, fmt.Errorf("the rows of raw usage differ from what was counted (%s): %s",
			strings.Join(c.drift, "; "), report.MendDrift))
	}
	return err
}

// endedSQL makes the windows due whose grace or every has passed, or whose period is about to end. A cut has their
// usage wait for more; here it would wait until the next run.
const endedSQL = `
WITH settings AS MATERIALIZED (` + store.SettingsSQL + `
), ended AS MATERIALIZED (
    SELECT w.source, w.tenant_key, w.meter, w.from_at, w.dimensions
      FROM weir.windows w
      JOIN settings s ON s.meter = w.meter AND w.from_at >= s.valid_from AND w.from_at < s.valid_to
     WHERE w.next_at > now()
       AND w.held IS NULL
       AND (w.to_at + s.grace <= now()
            OR coalesce(w.billed_at, w.first_at) + s.every <= now() AND w.aggregate <> 'time_weighted'
            OR (SELECT p.until FROM weir.period(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at)) p) <= now() + interval '2 minutes')
       FOR UPDATE OF w SKIP LOCKED
)
UPDATE weir.windows w
   SET next_at = now()
  FROM ended e
 WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (e.source, e.tenant_key, e.meter, e.from_at, e.dimensions)`

// countAll counts until nothing is left, and waits while another relay does.
func (c *Counter) countAll(ctx context.Context) error {
	for {
		c.count(ctx, 0)
		switch s := c.Status(); {
		case ctx.Err() != nil:
			return fmt.Errorf("count usage: %w", ctx.Err())
		case !c.rival.IsZero():
		case s.Error != "":
			return errors.New("usage isn't counted: " + s.Error)
		default:
			return nil
		}
		_ = wait.For(ctx, min(cmp.Or(c.Interval, time.Second), time.Second)) // the next round notices the end
	}
}
