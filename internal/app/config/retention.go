package config

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/delivery/retention"
	"github.com/weir-relay/weir/machine"
)

// LeastKeep is the time for which Stripe accepts events, plus a day; Metronome's is shorter. Until then a producer may
// enqueue an item again, and only its row shows that it was sent.
const LeastKeep = 36 * 24 * time.Hour

// The shortest keep of a meter's lane, and of a lane of messages.
const (
	leastMeteredKeep = 24 * time.Hour
	leastMessageKeep = 10 * time.Minute
)

// defaultKeep is as long as windows stay: a year's bills can be explained.
const defaultKeep = 400 * 24 * time.Hour

// Removals returns the rules of the lanes that remove items, in the order of their names.
func (c *Config) Removals() (rules []purge.Retention) {
	for name, l := range sorted.Map(c.Lanes) {
		if l.Remove != "never" {
			accepted := l.Remove == "accepted"
			rules = append(rules, purge.Retention{
				Lane: name, Keep: l.Keep, Accepted: accepted, KeepAbandoned: !accepted, ForgetIdentities: l.ForgetIdentities,
			})
		}
	}
	return rules
}

// IsBroker reports whether the lane's type forgets identities whatever ForgetIdentities says, unless the lane carries
// usage. weir.note_removed has the same list.
func (l *Lane) IsBroker() bool { return slices.Contains([]string{"kafka", "nats", "rabbitmq"}, l.Type) }

// RemovalsIn returns the Removals that apply to a database. Relays of release 77ac999 kept every item, so a database with
// its items loses none by a default: the lanes that set neither remove nor keep are returned as unasked instead.
func (c *Config) RemovalsIn(ctx context.Context, db machine.DB) (rules []purge.Retention, unasked []string, err error) {
	isInherited := sync.OnceValues(func() (bool, error) { return machine.Inherited(ctx, db) })
	for _, rule := range c.Removals() {
		inherited := false
		if at := "lanes." + rule.Lane; c.Origin(at+".remove").Kind == "" && c.Origin(at+".keep").Kind == "" {
			if inherited, err = isInherited(); err != nil {
				return nil, nil, err
			}
		}
		if inherited {
			unasked = append(unasked, rule.Lane)
		} else {
			rules = append(rules, rule)
		}
	}
	return rules, unasked, nil
}

// Confirms reports whether the relay confirms the accepted items of a lane. The default leaves out a lane that removes
// accepted items, since its hours can't be compared.
func (c *Config) Confirms(lane string) bool {
	l := c.Lanes[lane]
	return c.Reconcile.Enabled && c.Bills(lane) && (l.Remove != "accepted" || c.ReconcileRequired())
}

// ReconcileRequired reports whether a setting asks for reconciling. Otherwise it is on only where key and role allow it.
func (c *Config) ReconcileRequired() bool {
	polls := c.anyLane(func(lane string) bool { return c.Account(lane).pollsReports })
	return c.Reconcile.Enabled && (polls || c.Origin("reconcile.enabled").Kind != "")
}

// ConfirmsAny reports whether the relay confirms the items of any lane.
func (c *Config) ConfirmsAny() bool { return c.anyLane(c.Confirms) }

// warnRetention warns of a lane whose settings ask for a removal that never comes.
func (c *Config) warnRetention(lane string, warn warner) {
	at := "lanes." + lane
	if c.Lanes[lane].Remove != "confirmed" || c.Confirms(lane) {
		return
	}
	for _, key := range []string{".keep", ".forget_identities"} {
		if c.Origin(at+key).Kind != "" {
			warn(at+key, "removes nothing, because only confirmed items are removed, "+
				"and no relay confirms this lane's items. To remove delivered items, set %s.remove to accepted, "+
				"after reading docs/operate/retention.md", at)
			return
		}
	}
}

func (c *Config) validateRetention(wrong *setting.Problems) {
	for _, rule := range c.Removals() {
		l, at := c.Lanes[rule.Lane], setting.Path("lanes."+rule.Lane)
		least := leastMessageKeep
		if c.Bills(rule.Lane) {
			least = LeastKeep
		} else if c.CarriesUsage(rule.Lane) {
			least = leastMeteredKeep
		}
		wrong.Check(l.Keep < least || !l.ForgetIdentities || !c.CarriesUsage(rule.Lane), at+".forget_identities",
			"this lane sends usage, which could be billed twice if weir forgot which items it has sent: remove this setting")
		fate := setting.Text("can be sent again")
		if c.CarriesUsage(rule.Lane) { // such a lane keeps the identities of its removed items
			fate = "is held until you decide about it"
		}
		wrong.Check(l.Keep >= least, at+".keep",
			"%v is too short, because an item that is enqueued again after its removal %s: use %v or more", l.Keep, fate, least)
		wrong.Check(!rule.Accepted || !c.Confirms(rule.Lane), at+".remove",
			"accepted can't be used while reconcile.enabled is true. It would remove items that the provider's sums "+
				"haven't confirmed, which you may need to check: use confirmed")
	}
}

// Keeping returns how a lane keeps its items, or zero if there is no such lane.
func (c *Config) Keeping(lane string) retention.Keeping {
	l := c.Lanes[lane]
	if l == nil {
		return retention.Keeping{}
	}
	return retention.Keeping{
		Keep:      l.Keep,
		ByDefault: l.Remove != "never" && c.Origin("lanes."+lane+".keep").Kind == "",
		Packed:    c.Bills(lane),
		Messages:  c.Purposes()[lane].OnlyMessages(),
	}
}
