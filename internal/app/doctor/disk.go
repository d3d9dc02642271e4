package doctor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/internal/delivery/retention"
)

// This file estimates the size at which weir's tables will level off.

// attemptBytes is about what a row of weir.attempts takes, with its indexes.
const attemptBytes = 200

const (
	// fewItems and littleUsage, in bytes, are too little to show a rate.
	fewItems    = 2000
	littleUsage = 1 << 20
	// busyGrowth is the endless growth, in bytes a day, that is worth a warning.
	busyGrowth = 100 << 20
)

// forecast is the disk space that a lane will take.
type forecast struct {
	level  float64 // bytes of the rows that are removed in time
	growth float64 // bytes a day that stay for ever
	text   string
	cure   string // "" if none is needed
}

// disk reports the forecast of each busy lane, of raw usage, and their sum.
func (d *Doctor) disk(ctx context.Context, rules []purge.Retention) {
	const check = "disk"
	early, err := d.readEarlyInflows(ctx)
	if d.failed(check, err) {
		return
	}
	var earlyMeters []string
	for _, in := range early {
		earlyMeters = append(earlyMeters, in.Meter)
	}
	inflows, err := retention.ReadInflows(ctx, d.db, rules, earlyMeters...)
	if d.failed(check, err) {
		return
	}
	removes := func(lane string) bool {
		return slices.ContainsFunc(rules, func(r purge.Retention) bool {
			return r.Lane == lane && (r.Accepted || d.Config.Confirms(lane))
		})
	}
	for _, in := range early {
		d.ok(check, "%s", describeEarly(d.Config, in, removes(in.Lane)))
	}
	purposes, _ := purpose.Read(ctx, d.db, d.Config) // the settings alone will do for an estimate
	var all []forecast
	for _, in := range inflows {
		if in.Items >= fewItems && d.Config.Lanes[in.Lane] != nil {
			own := earlyPerDay(early, in.Lane)
			all = append(all, forecastLane(d.Config, in, own, purposes[in.Lane], removes(in.Lane)))
			d.noteEvents(in, own)
		}
	}
	usage, err := d.forecastUsage(ctx)
	if !d.failed(check, err) && usage.level > 0 {
		all = append(all, usage)
	}
	var total forecast
	for _, f := range all {
		if f.cure == "" {
			d.ok(check, "%s", f.text)
		} else {
			d.add(check, Warn, f.cure+": see docs/operate/retention.md", "%s", f.text)
		}
		total.level += f.level
		total.growth += f.growth
	}
	if len(all) > 1 {
		d.add(check, Note, "", "together, the data above will take about %s, and %s more each day",
			roughBytes(total.level), roughBytes(total.growth))
	}
}

func roughBytes(n float64) string { return units.Bytes(int64(n)) }

// forecastLane returns the forecast of a lane. removes says whether any of its items are ever removed.
func forecastLane(c *config.Config, in retention.Inflow, early float64, use purpose.Lane, removes bool) forecast {
	lane := c.Lanes[in.Lane]
	at := "lanes." + in.Lane
	others := in.Over(24*time.Hour) * (1 - in.EarlyShare) // a day
	perDay := others + early
	sizes := c.Keeping(in.Lane).Sizes(in.PayloadBytes)
	f := forecast{text: fmt.Sprintf("lane %s got about %s items in the last %s. At that rate ",
		in.Lane, units.Thousands(fmt.Sprint(in.Items)), units.Age(in.Within))}
	fewerItems := "record raw usage, which weir adds up, instead of an item for each event"
	if early > others {
		fewerItems = "raise usage.meters.METER.every for your busiest meters, so that they send less often"
	}

	if !removes {
		f.growth = perDay * sizes.Old
		f.text += "it grows by " + roughBytes(f.growth) + " a day and never levels off, since nothing removes its items"
		switch {
		case f.growth < busyGrowth:
		case use.OnlyMessages():
			f.cure = "set " + at + `.remove to "accepted", and ` + at + ".keep to a time such as 3d or 1h"
		default:
			f.cure = "set " + at + ".remove and " + at + ".keep, or " + fewerItems
		}
		return f
	}

	f.level = perDay * sizes.Kept(lane.Keep)
	f.text += "its items level off at about " + roughBytes(f.level) + " after " + units.Age(lane.Keep)
	_, warned := c.Keeping(in.Lane).TooMuch(in) // among the problems
	if f.level >= retention.SurprisingSize && !warned && c.Origin(at+".keep").Kind == "" {
		f.cure = "set " + at + ".keep to the time for which you need finished items"
		if !use.OnlyMessages() {
			f.cure += ", or " + fewerItems
		}
	}
	if lane.History == "all" {
		attempts := in.Over(c.Retention.History) * attemptBytes
		f.level += attempts
		f.text += ", and the history of its attempts at " + roughBytes(attempts) + " after " + units.Age(c.Retention.History)
	}
	if use.OnlyMessages() && (lane.ForgetIdentities || lane.IsBroker()) {
		return f
	}
	f.growth = perDay * sizes.Identity
	f.text += ". The identities (unique keys) that weir keeps of removed items then add " +
		roughBytes(f.growth) + " a day for ever"
	switch {
	case f.growth < busyGrowth || f.cure != "":
	case use.OnlyMessages():
		f.cure = "unless its items are billed, set " + at + ".forget_identities to true"
	default:
		f.cure = fewerItems
	}
	return f
}

// forecastUsage scales the raw usage that is there to usage.keep. The forecast is zero if there is little.
func (d *Doctor) forecastUsage(ctx context.Context) (forecast, error) {
	if len(d.Config.Usage.Meters) == 0 {
		return forecast{}, nil
	}
	size, age, err := retention.ReadUsageSize(ctx, d.db)
	if err != nil || age == nil || size < littleUsage {
		return forecast{}, err
	}
	keep := d.Config.Usage.Keep
	within := max(*age, time.Minute)
	level := size * max(1, keep.Seconds()/within.Seconds())
	text := fmt.Sprintf("the raw usage of the last %s takes %s. At that rate it levels off at about %s after %s",
		units.Age(within), roughBytes(size), roughBytes(level), units.Age(keep))
	return forecast{level: level, text: text}, nil
}
