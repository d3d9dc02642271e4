package count

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/usage/count/internal/store"
)

// compareEvery is how often a relay compares its meters with those in force, if no relay comes or goes.
const compareEvery = 30 * time.Second

// compare stores the settings of this relay's meters where it may, and tells what differs from those in force. It does
// nothing if it has just done so and the other relays are the same.
func (c *Counter) compare(ctx context.Context) error {
	if c.Plans == nil {
		c.compared = time.Now()
		return nil
	}
	plans := c.Plans()
	if plans == nil {
		return fmt.Errorf("%w: which relays there are isn't known: weir.relays can't be read and written", ErrBusy)
	}
	text, err := json.Marshal(plans)
	if err != nil {
		return fmt.Errorf("compare meters: %w", err)
	}
	first := c.compared.IsZero()
	if !first && string(text) == c.plans && time.Since(c.compared) < compareEvery {
		return nil
	}
	mine := func(d Difference) bool { return d.Relay == plans[0].Relay }
	found, err := c.differences(ctx, plans)
	if err != nil {
		return err
	}
	var changed int64
	if slices.ContainsFunc(found, mine) {
		changed, err = Configure(ctx, c.DB, plans[0].Meters, plans[1:])
		if machine.IsLocked(err) {
			c.log().Warn("this relay's meters aren't stored, since somebody has locked weir.meters; usage is counted by those in force",
				"retry_in", compareEvery, "error", store.Blame(ctx, c.DB, err, "weir.meters"))
		} else if err != nil {
			return err
		}
		// Also if nothing has changed: another relay may have stored the same meanwhile.
		if found, err = c.differences(ctx, plans); err != nil {
			return err
		}
	}
	if first || changed > 0 {
		c.log().Info("counting usage", "changed_meters", changed)
	}
	c.compared, c.plans = time.Now(), string(text)
	c.tell(found, mine)
	return nil
}

func (c *Counter) differences(ctx context.Context, plans []Plan) (found []Difference, err error) {
	if db, ok := c.DB.(machine.DB); ok {
		return Differences(ctx, db, plans)
	}
	err = store.Reading(ctx, c.DB, func(tx pgx.Tx) error {
		found, err = Differences(ctx, tx, plans)
		return err
	})
	return found, err
}

// tell logs the differences that are new.
func (c *Counter) tell(found []Difference, mine func(Difference) bool) {
	c.mu.Lock()
	known := c.status.Differences
	c.status.Differences = found
	c.mu.Unlock()
	for _, d := range found {
		if slices.Contains(known, d) {
			continue
		}
		level, what := slog.LevelWarn, "another relay has other settings for a meter, which aren't in force"
		if mine(d) {
			what = "this relay has other settings for a meter than those in force"
		}
		if d.Mode() {
			level = slog.LevelError
		}
		c.log().Log(context.Background(), level, what, "meter", d.Meter, "relay", d.Relay, "difference", d.What, "hint", d.Mend(),
			"problem", "meters.differ")
	}
	if len(known) > 0 && len(found) == 0 {
		c.log().Info("all relays agree on the meters again", "problem", "meters.differ")
	}
}
