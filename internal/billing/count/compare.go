package count

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/billing/count/store"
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
		return fmt.Errorf("%w: this relay doesn't know which other relays are running, since it can't read and write "+
			"weir.relays", store.ErrBusy)
	}
	text, err := json.Marshal(plans)
	if err != nil {
		return fmt.Errorf("compare meters: %w", err)
	}
	first := c.compared.IsZero()
	if !first && string(text) == c.plans && time.Since(c.compared) < compareEvery {
		return nil
	}
	if (first || len(c.doubted) > 0) && c.Admit != nil {
		doubted, err := c.Admit(ctx)
		if err != nil {
			return err
		}
		c.doubted = doubted
	}
	// Another relay may hold it again, until that one leaves.
	c.wakes = c.wakes || string(text) != c.plans
	if c.wakes {
		c.wakes = c.wakeAnswered(ctx) != nil // cuts go on; if the database is away, they say so
	}
	mine := func(d Difference) bool { return d.Relay == plans[0].Relay }
	found, outdated, err := c.differences(ctx, text)
	if err != nil {
		return err
	}
	var changed int64
	if outdated || slices.ContainsFunc(found, mine) {
		changed, err = c.store(ctx, plans)
		if locks.IsLocked(err) {
			c.log().Warn("this relay can't store its settings of meters, since a transaction has locked weir.meters; "+
				"usage is counted by the stored settings meanwhile",
				"retry_in", compareEvery, "error", store.Blame(ctx, c.DB, err, "weir.meters"))
		} else if err != nil {
			return err
		}
		// Also if nothing has changed: another relay may have stored the same meanwhile.
		if found, _, err = c.differences(ctx, text); err != nil {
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

// store writes this relay's meters, and what all relays say about levels. It returns how many meters have changed.
func (c *Counter) store(ctx context.Context, plans []Plan) (changed int64, err error) {
	admitted, err := without(plans[0].Meters, c.doubted)
	if err != nil {
		return 0, err
	}
	changed, err = Configure(ctx, c.DB, admitted, plans[1:])
	if err != nil {
		return 0, err
	}
	held, err := NotePlans(ctx, c.DB, plans, c.once)
	for _, meter := range held {
		c.log().Info("no running relay has this meter in its settings, so the meter's levels aren't billed for now",
			"meter", meter, "hint", "see weir status")
	}
	return changed, err
}

// without returns a result of Describe without some meters.
func without(described json.RawMessage, meters []string) (json.RawMessage, error) {
	if len(meters) == 0 {
		return described, nil
	}
	var rows []map[string]any
	if err := json.Unmarshal(described, &rows); err != nil {
		return nil, fmt.Errorf("configure meters: %w", err)
	}
	return json.Marshal(slices.DeleteFunc(rows, func(row map[string]any) bool {
		name, _ := row["meter"].(string)
		return slices.Contains(meters, name)
	}))
}

// compareSQL is differencesSQL, and a row without a relay if there is more to store. One statement asks for both, since
// an idle relay runs it too.
var compareSQL = differencesSQL + `
 UNION ALL
SELECT '', '', '', false, false, false
 WHERE EXISTS (SELECT FROM weir.meters m JOIN (` + wantedSQL + `) w USING (meter) WHERE w.returns OR ` + outdatedSQL + `)
 ORDER BY 1, 2`

// differences compares plans, in JSON, with weir.meters. outdated reports that levels are to be held or resumed.
func (c *Counter) differences(ctx context.Context, plans []byte) (found []Difference, outdated bool, err error) {
	err = store.Querying(ctx, c.DB, func(db store.Queryer) error {
		found, err = readDifferences(ctx, db, compareSQL, string(plans), c.once)
		return err
	})
	if len(found) > 0 && found[0].Meter == "" {
		return found[1:], true, err
	}
	return found, false, err
}

// tell logs the differences that are new.
func (c *Counter) tell(found []Difference, mine func(Difference) bool) {
	c.mu.Lock()
	known := c.status.Differences
	c.status.Differences = found
	c.mu.Unlock()
	for _, d := range found {
		if slices.Contains(known, d) || slices.Contains(c.doubted, d.Meter) { // Admit has said why
			continue
		}
		level, what := slog.LevelWarn, "another relay's settings for a meter differ from the stored ones, which weir bills by"
		if mine(d) {
			what = "this relay's settings for a meter differ from the stored ones, which weir bills by"
		}
		if d.Mode() {
			level = slog.LevelError
		}
		c.log().Log(context.Background(), level, what, "meter", d.Meter, "relay", d.Relay, "difference", d.What, "hint", d.Mend(),
			"problem", MetersDiffer.Code)
	}
	if len(known) > 0 && len(found) == 0 {
		c.log().Info("all relays agree on the meters again", "problem", MetersDiffer.Code)
	}
}
