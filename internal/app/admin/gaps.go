package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/provider"
)

// Link is a step of the proof: recorded = aggregated = sent = counted by the provider = invoiced.
type Link string

// The links, each named by its result.
const (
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
}

// gapsOf returns the links that aren't verified. s is nil if it couldn't be read.
func gapsOf(f *Flow, s *monitor.Safety, invoices InvoiceLanes, settings *config.Config) []Gap {
	gaps := []Gap{}
	s = cmp.Or(s, &monitor.Safety{})
	counts := slices.ContainsFunc(f.Relays, func(r monitor.Relay) bool { return r.Report != nil && r.Report.Usage != nil })
	if (counts || len(settings.Usage.Meters) > 0) && !s.UsageAudited {
		gaps = append(gaps, Gap{Link: Aggregated, Text: "No relay has compared raw usage with its windows in the last 26 hours."})
	}
	if s.Audited == nil {
		gaps = append(gaps, Gap{Link: Sent, Text: "No relay has audited the items in the last 26 hours."})
	}
	var counted, invoiced []Gap
	lanes := verifiedLanes(f, settings)
	for _, name := range slices.Sorted(maps.Keys(lanes)) {
		add := func(format string) { counted = append(counted, Gap{Counted, name, fmt.Sprintf(format, name)}) }
		switch l := lanes[name]; {
		case l.provider == "" && s.Accepted != nil:
			add("What the destination of lane `%s` has counted: weir reads only Stripe's sums and Metronome's.")
		case l.provider == "":
		case l.Verifying == nil:
			add("What " + l.provider + " has counted in lane `%s`: reconciling is off (`reconcile.enabled`).")
		case l.Error != "":
			add("What " + l.provider + " has counted in lane `%s`: its sums can't be compared.")
		}
		if text := invoices.gap(name, f.Now); text != "" && lanes[name].provider != "" {
			invoiced = append(invoiced, Gap{Invoiced, name, text})
		}
	}
	if len(counted) == 0 && s.Accepted != nil {
		counted = append(counted, Gap{Link: Counted, Text: f.Provider() + "'s sums haven't confirmed all accepted items yet. The oldest was accepted " + units.Age(f.Age(*s.Accepted)) + " ago."})
	}
	return append(append(gaps, counted...), invoiced...)
}

// verifiedLane says whether a lane is compared with its provider: Verifying is nil if it isn't.
type verifiedLane struct {
	provider string // "" unless it bills
	*monitor.Verifying
}

// verifiedLanes asks the relays' reports, and the settings about the lanes on which no relay reports.
func verifiedLanes(f *Flow, settings *config.Config) map[string]verifiedLane {
	lanes := map[string]verifiedLane{}
	for _, l := range f.Lanes {
		var v verifiedLane
		reported := false
		for _, r := range l.Relays {
			if r.Report != nil {
				reported = true
				if theirs := r.Report.Verifying; theirs != nil && (v.Verifying == nil || theirs.Error != "") {
					v.Verifying = theirs
				}
			}
		}
		v.provider = provider.Of(l.Settings.Type).Name
		switch own := settings.Lanes[l.Lane]; {
		case own != nil && !reported:
			if v.provider = provider.Of(own.Type).Name; settings.Confirms(l.Lane) {
				v.Verifying = &monitor.Verifying{}
			}
		case len(l.Relays) == 0:
			continue
		}
		lanes[l.Lane] = v
	}
	return lanes
}
