package doctor

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/relay"
)

// doctor tries each lane's destination itself, and the relays report what they find there. This file makes one finding of
// the two where they have one cause.

// meterPrefix begins a finding of an exporter about one of its meters.
const meterPrefix = "meter "

// probeWithin limits the probe of a destination that has already failed its check.
const probeWithin = 5 * time.Second

// takesNothing reports whether the findings of an exporter's check say only that its destination takes nothing: it is
// down, or refuses the credentials. unreachable reports that a probe has shown the former.
func takesNothing(ctx context.Context, e exporter.Exporter, found []Finding) (nothing, unreachable bool) {
	if len(found) != 1 || found[0].Level != Fail || strings.HasPrefix(found[0].What, meterPrefix) {
		return false, false
	}
	probed, ok := e.(exporter.Probed)
	if !ok {
		return true, false
	}
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	err := probed.Probe(ctx)
	failure, known := errors.AsType[*exporter.ProbeError](err)
	return err != nil, known && failure.Outcome.Health == exporter.Unreachable
}

// pauseOf returns the index of the problem that the relays have paused a lane, or -1.
func (d *Doctor) pauseOf(lane string) int {
	return slices.IndexFunc(d.problems, func(p problem.Case) bool { return p.Is(delivery.CantSend) && p.Lane == lane })
}

// joinPause adds the failure of a destination to the finding that the relays' lane is paused, if those relays have these
// settings. It reports whether it did.
//
// The finding has the verdict of weir status: an outage fails doctor once it needs a person. A destination that has never
// worked fails at once, since its URL may be wrong.
func (d *Doctor) joinPause(ctx context.Context, l provider) bool {
	known := d.pauseOf(l.lane)
	if !l.takesNothing || known < 0 {
		return false
	}
	pause := d.problems[known]
	at := slices.Index(d.findings, findingOf("lanes", pause))
	same, worked := d.comparePaused(ctx, l)
	if !same || at < 0 {
		return false
	}
	own := l.findings[0]
	pause.Cause = "This check found: " + own.What
	if pause.Fails() || !worked {
		pause.Text = strings.Replace(pause.Text, admin.HarmlessPause, "Lane ", 1)
		pause.Fix = own.Fix
	}
	if !worked && !pause.Fails() {
		pause = pause.As(problem.Ticket)
	}
	d.findings[at] = findingOf(own.Check, pause)
	return true
}

// comparePaused reports whether a relay whose lane is paused has this destination and key, and whether that destination has
// ever taken an item.
func (d *Doctor) comparePaused(ctx context.Context, l provider) (same, worked bool) {
	fleet, err := monitor.ReadFleet(ctx, d.db)
	if err != nil { // both findings stay
		return false, false
	}
	ours := relay.Describe(d.Config.Lanes[l.lane].Type, l.exporter)
	for _, r := range fleet.Relays {
		theirs, runs := r.Lanes[l.lane]
		if !runs || r.Report == nil || ours.Differs(theirs) != "" {
			continue
		}
		report := r.Report.Lanes[l.lane]
		bothFindOutage := l.unreachable && report.Paused == schedule.Unreachable // whatever their keys are
		same = same || bothFindOutage || report.Paused != "" && slices.Equal(ours.Keys, theirs.Keys)
		worked = worked || report.LastSuccess != nil
	}
	known, _ := home.ReadDestinations(ctx, d.db) // the check of the destination reports the error
	sentBefore := slices.ContainsFunc(known[l.lane], func(before home.Lane) bool { return ours.Differs(before) == "" })
	return same, worked || sentBefore
}

// dropStaleAccountFindings drops what the relays' hourly check has found, if doctor has just found the same.
func (d *Doctor) dropStaleAccountFindings(l provider) {
	for _, p := range d.problems {
		foundAgain := func(own Finding) bool { return own.Level == Fail && strings.Contains(p.Text, own.What) }
		if p.Family() != "account" || p.Lane != l.lane || !slices.ContainsFunc(l.findings, foundAgain) {
			continue
		}
		stale := findingOf(p.Kind().Check, p)
		d.findings = slices.DeleteFunc(d.findings, func(f Finding) bool { return f == stale })
	}
}

// joinMeterFindings returns an exporter's findings, with one for all meters of which it says the same.
func joinMeterFindings(found []Finding) (joined []Finding) {
	others := map[int][]string{} // further meters, by the index in joined
	first := map[Finding]int{}   // by the finding without its meter
	for _, f := range found {
		subject, detail, _ := strings.Cut(f.What, ": ")
		meter, ofMeter := strings.CutPrefix(subject, meterPrefix)
		anonymous := f
		anonymous.What = detail
		if i, seen := first[anonymous]; seen && ofMeter {
			others[i] = append(others[i], meter)
			continue
		}
		if ofMeter {
			first[anonymous] = len(joined)
		}
		joined = append(joined, f)
	}
	for i, meters := range others {
		joined[i].What += ". The same holds for " + strings.Join(meters, ", ")
	}
	return joined
}
