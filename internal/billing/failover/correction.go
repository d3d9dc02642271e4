package failover

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/sums/allowance"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// uncorrectedSQL describes the hours of a lane's first $2 items in doubt. It counts those apart that still differ although
// they have had the same sums for $3 seconds: relays don't correct them.
const uncorrectedSQL = `
WITH hours AS MATERIALIZED (
    SELECT DISTINCT o.payload ->> 'customer' AS customer, o.payload ->> 'meter' AS meter,
           date_trunc('hour', (o.payload ->> 'timestamp')::timestamptz, 'UTC') AS hour
      FROM (SELECT d.id FROM weir.deliveries d WHERE d.exporter = $1 AND ` + lostcommits.SQL + ` ORDER BY d.id LIMIT $2) d
     CROSS JOIN LATERAL (SELECT * FROM weir.outbox WHERE id = d.id LIMIT 1) o
     WHERE o.subject_kind = '` + ledger.Window + `'
       AND o.payload ->> 'timestamp' LIKE '____-__-__T__:__:__Z'
), waiting AS (
    SELECT *
      FROM hours
     WHERE (customer, hour) NOT IN (
           SELECT customer, hour
             FROM weir.drifts
            WHERE exporter = $1 AND resolved_at IS NULL AND checked_at >= found_at + $3 * interval '1 second')
)
SELECT count(DISTINCT (customer, meter)), coalesce(min(hour), now()), coalesce(max(hour), now()) + interval '1 hour', now(),
       (SELECT count(*) FROM hours) - count(*)
  FROM waiting`

// leftToPerson is the advice for the hours that relays don't correct.
const leftToPerson = "For %s of usage, the provider's sum differs from weir's, and relays won't correct the difference. " +
	"`weir reconcile list` says why. The provider may count usage late, so wait a day if the invoice isn't due before then. " +
	"If the provider's sum is then still too low, run `weir reconcile --bill-shortfalls`."

// requestsToCorrect is about how many requests of the rounds pass for each customer and meter in doubt: its two
// comparisons, and as many for error reports and the other hours of the lost time.
const requestsToCorrect = 4

// uncorrected are the hours of a lane's windows in doubt.
type uncorrected struct {
	series        int // with hours that relays have yet to correct, between from and to
	from, to, now time.Time
	left          int // hours that they don't correct
}

// correctionForecast says who corrects a lane's windows in doubt. It returns "" if the lane has none. byRelays
// reports that nothing is left to a person.
func (in Inspector) correctionForecast(ctx context.Context, lane string) (_ string, byRelays bool, _ error) {
	var hours uncorrected
	interval := in.Reconcile.Interval.Seconds()
	rows := fetch.Rows(ctx, in.DB, "read the hours in doubt", uncorrectedSQL, lane, lostcommits.Most, interval)
	if err := rows.One(&hours.series, &hours.from, &hours.to, &hours.now, &hours.left); err != nil {
		return "", false, err
	}
	var advice []string
	byRelays = hours.left == 0
	if hours.series > 0 {
		forecast, inTime, err := in.relaysForecast(ctx, lane, hours)
		if err != nil {
			return "", false, err
		}
		byRelays = byRelays && inTime
		advice = append(advice, forecast)
	}
	if hours.left > 0 {
		advice = append(advice, fmt.Sprintf(leftToPerson, units.Plural(hours.left, "hour")))
	}
	return strings.Join(advice, " "), byRelays, nil
}

// relaysForecast says when relays will have corrected the hours, and how to do it sooner.
func (in Inspector) relaysForecast(ctx context.Context, lane string, u uncorrected) (_ string, inTime bool, _ error) {
	settings := in.Reconcile
	reads := allowance.Allowance{DB: in.DB, Lane: lane, PerHour: settings.RequestsPerHour, Total: settings.Allowance}
	perHour, err := reads.Pace(ctx)
	if err != nil {
		return "", false, err
	}
	requests := u.series * requestsToCorrect
	if provider.Of(in.Lanes.Purposes()[lane].Types...).Aliases { // a comparison also reads the customer
		requests *= 2
	}
	comparable := u.to.Add(settings.Grace + time.Minute) // the hour's last item follows its end
	command := fmt.Sprintf("run `weir reconcile --apply --lane %s --from %s --to %s --max-requests %d` twice, %s apart",
		sanitize.Argument(lane), units.Time(u.from), units.Time(u.to), max(100, requests), units.Duration(settings.Interval))
	if comparable.After(u.now) {
		command += ", but not before " + units.Time(comparable)
	}
	const month = 30 * 24
	hours := float64(requests) / perHour
	if hours > month {
		return "Relays would need over a month to correct these bills, because `reconcile.read_allowance` " +
			"limits their requests to the provider. So " + command + ".", false, nil
	}
	// A round begins within one interval, and the hour is due again in the second round after it.
	done := ledger.Later(comparable, u.now).Add(3*settings.Interval + time.Duration(hours*float64(time.Hour)))
	return fmt.Sprintf("Relays will compare the provider's sums with weir's, and correct the bills by about %s. "+
		"To correct them sooner, %s.",
		units.Time(done.Truncate(time.Minute).Add(time.Minute)), command), done.Sub(u.now) < doubtTakes, nil
}
