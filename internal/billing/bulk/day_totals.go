package bulk

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/bulk/imported"
	"github.com/weir-relay/weir/usage"
)

// A total counts at its time. So on the day on which a customer subscribes or its trial ends, a day's total would be
// free, or bill the free hours too. On the day of a handover, one customer would pay for both. This file finds such lines.

// dayTotals is what the times of a file show about whether its lines are totals of whole days.
type dayTotals struct {
	notAtStart bool // some line isn't dated at the start of a day
	notAtEnd   bool // some line isn't dated in a day's last second
}

// note takes the time of a line, and how it is written.
func (d *dayTotals) note(at time.Time, text string) {
	if d.notAtStart && d.notAtEnd {
		return
	}
	isDate := !strings.Contains(text, ":") && strings.Trim(text, "0123456789") != ""
	isMidnight := at.Unix()%(24*60*60) == 0 || strings.Contains(text, "00:00:00") || midnight.MatchString(text)
	d.notAtStart = d.notAtStart || !isDate && !isMidnight
	d.notAtEnd = d.notAtEnd || !strings.Contains(text, "23:59:59")
}

// dayOf returns the start of the day for which a line of the file stands, and whether it stands for one.
func (d dayTotals) dayOf(at time.Time) (time.Time, bool) {
	if !d.notAtEnd {
		return at.Truncate(time.Second).Add(time.Second - 24*time.Hour), true
	}
	return at, !d.notAtStart
}

// dividedDays returns why some records must not be recorded, by their place among the records.
func (im *Import) dividedDays(ctx context.Context, tx pgx.Tx, records []Record[usage.Event]) (map[int]string, error) {
	if im.WholeDays {
		return nil, nil
	}
	var places []int
	var tenants, meters []string
	var dated, days []time.Time
	for i, r := range records {
		day, isTotal := im.days.dayOf(r.Item.At)
		rules := im.Rules[r.Item.Meter]
		if !isTotal || rules != nil && rules.Aggregate != "sum" || r.Item.Value == "" || r.Item.Value == "0" {
			continue
		}
		places = append(places, i)
		tenants = append(tenants, r.Item.TenantKey)
		meters = append(meters, r.Item.Meter)
		dated = append(dated, r.Item.At)
		days = append(days, day)
	}
	if places == nil {
		return nil, nil
	}
	began, err := imported.SubscribedWithin(ctx, tx, tenants, meters, dated, days)
	why := map[int]string{}
	for n, at := range began {
		if at != nil {
			why[places[n]] = fmt.Sprintf("seems to be a whole day's total, but the customer subscribed, left a trial or "+
				"changed during that day, at %s, and weir can't split a total. Split the line in two: date the usage "+
				"that is owed from before that time at the day's start, and the rest at that time. Or add --whole-days "+
				"to bill each total at the time that its line has",
				units.Time(*at))
		}
	}
	return why, err
}

// refuseDividedChanges returns a Doubt if a restatement would change the total of such a day.
func (im *Import) refuseDividedChanges(ctx context.Context, tx pgx.Tx) error {
	var changed []Record[usage.Event]
	for _, p := range im.restatement.changed {
		for _, e := range p.lines {
			changed = append(changed, Record[usage.Event]{Item: e})
		}
	}
	why, err := im.dividedDays(ctx, tx, changed)
	for i, r := range changed {
		if why[i] != "" {
			return doubt("the new line of tenant %q %s", r.Item.TenantKey, why[i])
		}
	}
	return err
}
