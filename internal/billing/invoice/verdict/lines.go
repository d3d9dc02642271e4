package verdict

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/settle"
)

// UnknownMeter returns why a line isn't compared if the lane doesn't know its meter.
func UnknownMeter(id string) string {
	return "the meter " + id + " no longer takes events, or is unknown"
}

// NewResults names the meter of each line, and says why a line can't be compared at all, such as for a failure. If only
// isn't "", it leaves out the lines of other meters.
func NewResults(lines []feeds.Line, names feeds.MeterNames, failure error, only string) []Result {
	out := []Result{}
	for _, l := range lines {
		f := Facts{Line: LineFacts(l), Meter: names[l.MeterID].Event, Why: l.Skip}
		f.Formula = names[l.MeterID].Formula
		switch {
		case !settle.MayMatch(f.Meter, only):
			continue
		case f.Why != "":
		case failure != nil:
			f.Why = failure.Error()
		case f.Meter == "":
			f.Why = UnknownMeter(l.MeterID)
		case f.Formula == "":
			f.Why = "the meter doesn't count every event by sum, count or last"
		}
		out = append(out, f.Fresh())
	}
	return out
}

// StartAt lets a line begin with its price, after another line. No item after exact can be on that one.
func (r *Result) StartAt(minute, exact time.Time, follows EarlierLine) {
	r.Start = minute
	r.exactStart = exact
	r.Facts.Follows = follows
}

// BegunBy returns a time at which the line has surely begun: its exact start if that is known.
func (r *Result) BegunBy() time.Time { return cmp.Or(r.exactStart, r.Start.Add(time.Minute)) }

// ResetAsShown reports whether a line has more than the usage since its price began. It then takes all results back,
// and gives each such line the period that it shows.
func ResetAsShown(lines []Result) bool {
	hasMore := func(l Result) bool {
		mayHaveMore := l.Status == NotCompared && !l.Flawed() || l.HasCause(unexplained) && l.Shortfall().IsNegative()
		return l.Start.After(l.Facts.Line.Start) && (l.HasCause(MoreAtProvider) || mayHaveMore)
	}
	if !slices.ContainsFunc(lines, hasMore) {
		return false
	}
	for i, l := range lines {
		lines[i] = l.Facts.Fresh()
		lines[i].exactStart = l.exactStart
		if !hasMore(l) {
			lines[i].Start = l.Start
		}
	}
	return true
}
