package count

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
)

// checkThresholds looks for rows of weir.thresholds whose items nobody will get.
func (in Inspector) checkThresholds(ctx context.Context, cases *problem.Found) error {
	all, err := report.ReadThresholds(ctx, in.DB)
	if err != nil {
		return err
	}
	for _, t := range all {
		t.Type = cmp.Or(in.Lanes[t.Lane], t.Type)
		switch _, configured := in.Meters[t.Meter]; {
		case !configured && !t.Known:
			cases.Add(thresholdMeter, "correct the column meter in the table weir.thresholds, or add the meter to usage.meters",
				"weir.thresholds has rows for the meter %q, which isn't configured, so those thresholds never send a "+
					"message", t.Meter)
		case provider.Of(t.Type).Bills():
			cases.Add(thresholdBills, "in the table weir.thresholds, set the column exporter to the name of a lane "+
				"that sends to a webhook or a message broker",
				"the thresholds of meter %q name the lane %s, which takes only usage, so they never send a message",
				t.Meter, t.Lane)
		case t.Type == "":
			cases.Add(thresholdLane, "add the lane to the settings, or correct the column exporter in the table weir.thresholds",
				"the thresholds of meter %q name the lane %s, which no relay has, so their messages aren't sent",
				t.Meter, t.Lane)
		}
	}
	unjudged, err := report.ReadUnjudged(ctx, in.DB)
	for _, u := range unjudged {
		var found *problem.Case
		if u.Problem != "" {
			found = cases.Add(thresholdRefused, "drop or change the constraint or trigger that the error names, or "+
				"grant the missing privilege; weir tries again every minute",
				"messages about thresholds of meter %q aren't sent, because the database refuses their outbox rows. "+
					"That affects the tenant %q (tenants in all: %d). The error is: %s",
				u.Meter, u.Tenant, u.Tenants, u.Problem)
		} else {
			fix, err := overdueThresholdsFix(ctx, in.DB)
			if err != nil {
				return err
			}
			found = cases.Add(thresholdsOverdue, fix,
				"the usage of meter %q hasn't been compared with its thresholds for half an hour, so their messages may "+
					"be late. That affects the tenant %q (tenants in all: %d)",
				u.Meter, u.Tenant, u.Tenants)
		}
		found.Subject = problem.Subject{Meter: u.Meter, Tenant: u.Tenant}
	}
	return err
}

// gaugeLockersSQL leaves out weir's own sessions, which lock gauges in order to compare them.
const gaugeLockersSQL = `
SELECT l.virtualtransaction
  FROM pg_locks l
  LEFT JOIN pg_stat_activity a USING (pid)
 WHERE l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
   AND l.relation = 'weir.gauges'::regclass
   AND l.granted
   AND l.mode NOT IN ('AccessShareLock', 'ShareUpdateExclusiveLock')
   AND starts_with(a.application_name, 'weir') IS NOT TRUE`

// overdueThresholdsFix names the transaction that keeps relays from comparing thresholds, if there is one.
func overdueThresholdsFix(ctx context.Context, db machine.DB) (string, error) {
	lockers, err := fetch.Values[string](ctx, db, "find who has locked weir.gauges", gaugeLockersSQL)
	if err != nil {
		return "", err
	}
	open, err := locks.Transactions(ctx, db)
	if err != nil {
		return "", err
	}
	for _, t := range open {
		if slices.Contains(lockers, t.ID) {
			return fmt.Sprintf("%s holds locks in weir.gauges: let it finish, or discard its changes with %s", t.Who, t.End), nil
		}
	}
	return "keep a relay of this release running until it has caught up; weir usage status shows whether a relay is " +
		"counting usage", nil
}
