package doctor

import (
	"context"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/keyaccount"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/relay"
)

// destination checks that a lane of this configuration sends live items where the lane has sent them so far.
func (d *Doctor) destination(ctx context.Context, l provider) {
	if d.db == nil || !d.migrated {
		return
	}
	name := l.lane
	e := l.exporter
	check := "lane " + name
	known, err := home.ReadDestinations(ctx, d.db)
	if d.failed(check, err) {
		return
	}
	ours := relay.Describe(d.Config.Lanes[name].Type, e)
	switch why := known.Forbids(name, ours); {
	case keyaccount.IsUnread(why) && (l.takesNothing || d.pauseOf(name) >= 0): // another finding has the cause
		return
	case keyaccount.IsUnread(why) && d.roles.person:
		d.add(check, Warn, "let the API key read its account, or check by hand that the key belongs to that account", "%s", why)
		return
	case keyaccount.IsUnread(why):
		fix := keyaccount.HiddenFix + ". Only if you mean to switch to another account, run weir adopt --lane " + name
		d.add(check, Fail, fix, "a relay with this configuration sends nothing: %s", why)
		return
	case why != "":
		d.add(check, Fail, home.MoveAdvice(name), "a relay with this configuration sends nothing: %s", why)
		return
	}
	if d.Config.Home == "" && known.AwaitsName(name, ours) {
		d.add(check, Fail, home.NameAdvice, "a relay with this configuration sends nothing: %s", home.NeedsName)
	}
	if scoped, has := e.(exporter.Scoped); has && scoped.Scope().Mode == "live" {
		d.testMeters(ctx, name)
	}
	relays, err := home.Relays(ctx, d.db)
	if d.failed(check, err) {
		return
	}
	for _, scope := range known.Beyond(name, ours) {
		served := false
		for _, r := range relays {
			theirs, runs := r.Lanes[name]
			served = served || runs && theirs.Aside == "" && theirs.Overlaps(scope)
		}
		if !served {
			d.add(check, Fail, "start the relay that sends the live items. Otherwise "+home.MoveAdvice(name),
				"live items wait: this lane has sent live items before, but neither this configuration nor any running relay can send them")
		}
	}
}

// testMeters looks for a meter that is still billed in test mode, although its lane's key is live.
func (d *Doctor) testMeters(ctx context.Context, lane string) {
	var names []string
	for name, m := range d.Config.Usage.Meters {
		if m.Lane == lane {
			names = append(names, name)
		}
	}
	if names == nil { // the role need not read meters then
		return
	}
	check := "lane " + lane
	meter, err := count.MeterInTestMode(ctx, d.db, names)
	if !d.failed(check, err) && meter != "" {
		d.add(check, Fail, "run weir usage mode live, or use a test API key",
			"the API key is a live key, but meter %s is billed in test mode, so its usage isn't sent", meter)
	}
}
