package admin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/machine"
)

// Link is a step of the proof: in the table = recorded = aggregated = sent = counted by the provider = invoiced.
type Link string

// The links, each named by its result.
const (
	Recorded   Link = "recorded"
	Aggregated Link = "aggregated"
	Sent       Link = "sent"
	Counted    Link = "counted"
	Invoiced   Link = "invoiced"
)

// Gap is a link that isn't verified. Text is a sentence, with names in back quotes.
type Gap struct {
	Link Link   `json:"link"`
	Lane string `json:"lane,omitempty"`
	Text string `json:"text"`
	// Normal reports that the gap is the usual wait for the provider's sums, which a busy lane always has.
	Normal bool `json:"normal,omitempty"`
}

// gapsOf returns the links that aren't verified. s is nil if it couldn't be read.
func gapsOf(f *Flow, s *monitor.Safety, invoices invoice.Lanes, settings *config.Config) []Gap {
	gaps := []Gap{}
	s = cmp.Or(s, &monitor.Safety{})
	counts := slices.ContainsFunc(f.Relays, func(r monitor.Relay) bool { return r.Report != nil && r.Report.Usage != nil })
	if (counts || len(settings.Usage.Meters) > 0) && !s.UsageAudited {
		gaps = append(gaps, Gap{Link: Aggregated,
			Text: "In the last 26 hours, no relay has checked that the raw usage matches the sums (windows) made from it."})
	}
	if s.Audited == nil {
		gaps = append(gaps, Gap{Link: Sent, Text: "In the last 26 hours, no relay has checked whether any item is lost."})
	}
	var counted, invoiced []Gap
	for _, l := range f.Lanes {
		name := l.Lane
		if l.OnlyMessages || len(l.Relays) == 0 && settings.Lanes[name] == nil {
			continue
		}
		biller, verifying := l.verifying(settings)
		add := func(format string) {
			counted = append(counted, Gap{Link: Counted, Lane: name, Text: fmt.Sprintf(format, name)})
		}
		switch {
		case biller == "" && s.Accepted != nil:
			add("weir can't check what the destination of lane `%s` has counted: it can read only Stripe's and Metronome's sums.")
		case biller == "":
		case verifying == nil:
			add("weir doesn't check what " + biller + " has counted in lane `%s`, because reconciling is off (`reconcile.enabled`).")
		case verifying.Error != "":
			add("weir can't check what " + biller + " has counted in lane `%s`, because the comparison of their sums fails.")
		}
		if text := invoices.Gap(name, f.Now); text != "" && biller != "" {
			invoiced = append(invoiced, Gap{Link: Invoiced, Lane: name, Text: text})
		}
	}
	if len(counted) == 0 && s.Accepted != nil {
		behind := slices.ContainsFunc(s.Problems, func(p problem.Case) bool { return p.Family() == "unverified" })
		counted = unconfirmed(f, *s.Accepted, !behind)
	}
	return append(append(gaps, counted...), invoiced...)
}

// unconfirmed returns the gap of accepted items that wait for the provider's sums. first is when the first unconfirmed
// item of any lane was accepted. That may be a message, which stays accepted for good.
func unconfirmed(f *Flow, first time.Time, normal bool) []Gap {
	text := f.Provider() + "'s sums haven't confirmed all accepted items yet."
	if normal {
		text = f.Provider() + " has yet to confirm the latest usage, which is normal."
	}
	mayWait := func(l *Lane) bool { return !l.OnlyMessages && (!f.Counts() || l.States[machine.Accepted] > 0) }
	switch {
	case purpose.Lanes(f.types).OnlyMessages():
	case len(f.messageLanes()) == 0:
		return []Gap{{Link: Counted, Text: text + " The oldest such item was accepted " + units.Age(f.Age(first)) + " ago.", Normal: normal}}
	case slices.ContainsFunc(f.Lanes, mayWait):
		return []Gap{{Link: Counted, Text: text, Normal: normal}}
	}
	return nil
}

// verifying returns the lane's billing provider or "", and how its sums are compared: nil if they aren't. It asks the
// relays' reports, or the settings if no relay reports.
func (l *Lane) verifying(settings *config.Config) (_ string, v *reconcile.Verifying) {
	own := settings.Lanes[l.Lane]
	for _, r := range l.Relays {
		if r.Report != nil {
			own = nil
			if theirs := r.Report.Verifying; theirs != nil && (v == nil || theirs.Error != "") {
				v = theirs
			}
		}
	}
	if own == nil {
		return provider.Of(l.Settings.Type).Name, v
	}
	if settings.Confirms(l.Lane) {
		v = &reconcile.Verifying{}
	}
	return provider.Of(own.Type).Name, v
}
