package count

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// Inspector looks for raw usage that isn't counted, or is counted wrongly. Held usage is read with each overview instead:
// see HeldCases.
type Inspector struct {
	DB interface {
		machine.DB
		store.Queryer
	}
	Meters map[string]Meter
	Lanes  map[string]string // their types, by their names
	// Questions returns the cases of MeterQuestion.
	Questions func(context.Context, store.Queryer) ([]problem.Case, error)
	// Meant reports whether the settings show that what a warning is about is intended.
	Meant func(report.Warning) bool
}

// Sources returns all its checks.
func (in Inspector) Sources() []problem.Source {
	all := []problem.Source{
		{Of: "Raw usage", Find: in.checkUsage},
		{Of: "The application's tables", Find: in.checkTables},
	}
	if len(in.Meters) == 0 {
		return all
	}
	return append(all,
		problem.Source{Of: "Customers", Find: in.checkStrayCustomers, Slow: true},
		problem.Source{Of: "Counted usage", Find: in.checkOddUsage, Slow: true},
		problem.Source{Of: "Thresholds", Find: in.checkThresholds, Slow: true})
}

// Plans returns what relays say about meters of raw usage, or nil for nil.
func Plans(relays []home.Relay) (plans []Plan) {
	for _, r := range relays {
		plans = append(plans, Plan{Relay: r.Owner, Meters: r.Meters})
	}
	return plans
}

// uncountedFor is how long usage may wait for a cut before something is wrong.
const uncountedFor = 5 * time.Minute

// hasMeters reports whether the settings or a relay have meters. Whoever looks need not have the relays' settings, so
// while no relay runs, the database decides.
func (in Inspector) hasMeters(ctx context.Context, relays []home.Relay) (bool, error) {
	if len(in.Meters) > 0 {
		return true, nil
	}
	if len(relays) > 0 {
		return slices.ContainsFunc(relays, func(r home.Relay) bool { return len(r.Meters) > len("[]") }), nil
	}
	metered, err := HasMeters(ctx, in.DB)
	if pgerr.Missing(err) {
		return false, nil
	}
	return metered, err
}

// deployTakes is how long a new relay may run beside those with the old settings.
const deployTakes = 15 * time.Minute

// storingTakes is how long a relay may need after its start to store its new meters.
const storingTakes = time.Minute

// meterDifferences leaves out the meters that a starting relay has yet to store.
func (in Inspector) meterDifferences(ctx context.Context, relays []home.Relay) ([]Difference, error) {
	starting := map[string]bool{}
	for _, r := range relays {
		if time.Since(r.StartedAt).Abs() < storingTakes {
			starting[r.Owner] = true
		}
	}
	if len(starting) == 0 {
		return Differences(ctx, in.DB, Plans(relays))
	}
	stored, err := fetch.Values[string](ctx, in.DB, "look for meters", `SELECT DISTINCT meter FROM weir.meters`)
	if err != nil {
		return nil, err
	}
	all, err := Differences(ctx, in.DB, Plans(relays))
	isNew := func(d Difference) bool { return starting[d.Relay] && !slices.Contains(stored, d.Meter) }
	return slices.DeleteFunc(all, isNew), err
}

// checkUsage looks for raw usage that isn't counted, or is counted wrongly.
func (in Inspector) checkUsage(ctx context.Context, cases *problem.Found) error {
	relays, err := home.Relays(ctx, in.DB)
	if err != nil {
		return err
	}
	metered, err := in.hasMeters(ctx, relays)
	if err != nil {
		return err
	}
	if !metered {
		p, err := report.ReadProgress(ctx, in.DB)
		if slices.ContainsFunc(p.Sources, func(s report.SourceProgress) bool { return s.Uncounted }) {
			cases.Add(NoMeters, "add usage.meters to the configuration of a relay", "there is raw usage that no relay counts, so it isn't billed")
		}
		if pgerr.Missing(err) { // without meters, the role need not read usage
			return nil
		}
		if err != nil {
			return err
		}
		return in.addHeldLevels(ctx, cases, p)
	}
	differences, err := in.meterDifferences(ctx, relays)
	if err != nil {
		return err
	}
	questions, err := in.Questions(ctx, in.DB)
	if err := cases.TakeAll(questions, err); err != nil {
		return err
	}
	for _, d := range differences {
		if slices.ContainsFunc(questions, func(q problem.Case) bool { return q.Meter == d.Meter }) {
			continue
		}
		found := cases.Add(MetersDiffer, d.Mend(), "%v", d)
		deploys := func(r home.Relay) bool { return r.Owner == d.Relay && time.Since(r.StartedAt) < deployTakes }
		if !d.Mode() && !d.Shadow() && slices.ContainsFunc(relays, deploys) {
			found.Set(problem.Warning)
		}
	}
	p, err := report.ReadProgress(ctx, in.DB)
	if err != nil {
		return err
	}
	in.addDrift(ctx, cases, p)
	if err := in.addMovedKeys(ctx, cases); err != nil {
		return err
	}
	if err := in.addNullValues(ctx, cases); err != nil {
		return err
	}
	if err := in.addMisnamedDimensions(ctx, cases); err != nil {
		return err
	}
	if err := in.addHeldLevels(ctx, cases, p); err != nil {
		return err
	}
	for _, s := range p.Sources {
		switch age := time.Since(s.CutAt); {
		case s.Problem != "":
			cases.Add(SourceFails, "fix that cause, since some of the table's usage isn't billed until then; weir usage "+
				"status shows how far the table is counted",
				"%s: %s", s.Relation(), s.Problem)
		case s.Uncounted && age > uncountedFor:
			found := cases.Add(Lags, "start a relay that has usage.meters. If one is running, its log says why it "+
				"doesn't count",
				"usage in %s hasn't been counted, so it isn't billed yet. The last aggregation pass was %s ago",
				s.Relation(), units.Age(age))
			found.Since = &s.CutAt
		}
	}
	return nil
}

// addDrift adds the rows that differ from what was counted, with a tenant and an amount if weir has notes of them.
func (in Inspector) addDrift(ctx context.Context, cases *problem.Found, p report.Progress) {
	sources := map[string]string{} // by their drift
	readable := true
	for _, s := range p.Sources {
		sources[s.Missed] = s.Source
		readable = readable && s.Problem == ""
	}
	var escapes []unbilled.Escapes
	if len(p.Drift) > 0 && readable {
		escapes, _ = unbilled.ReadEscapes(ctx, in.DB) // the problem stands without them
	}
	for _, drift := range p.Drift {
		found := cases.Add(unbilled.Drift, report.MendDrift, "%s", drift)
		for _, e := range escapes {
			if e.Source == sources[drift] {
				e.Offer(found)
			}
		}
		i := slices.IndexFunc(escapes, func(e unbilled.Escapes) bool {
			return e.Source == sources[drift] && len(e.Shares) > 0 && e.Shares[0].Tenant != ""
		})
		if i < 0 {
			continue
		}
		largest := escapes[i].Shares[0]
		found.Subject = problem.Subject{Tenant: largest.Tenant, Meter: largest.Meter}
		found.Amount = largest.Amount
		found.Text += ". One difference is " + found.Whose()
		found.Fix = "bill or dismiss the rows on the console's page Queue, or " + found.Fix
	}
}

// checkStrayCustomers looks for rows of weir.customers that were probably meant for another lane or meter.
func (in Inspector) checkStrayCustomers(ctx context.Context, cases *problem.Found) error {
	var billing []string
	for _, m := range in.Meters {
		billing = append(billing, m.Lane)
	}
	strays, err := report.ReadStrayCustomers(ctx, in.DB, billing, slices.Collect(maps.Keys(in.Lanes)))
	for _, s := range strays {
		found := cases.Add(strayCustomers,
			fmt.Sprintf("set the column exporter of weir.customers to '%s', or delete the rows for '%s' if they are obsolete",
				s.Lane, s.Unknown),
			"weir.customers has rows for the lane %s, which isn't configured, so tenants such as %q have no customer in the lane %s",
			s.Unknown, s.Tenant, s.Lane)
		found.Tenant = s.Tenant
	}
	return err
}

// checkOddUsage looks for usage that is counted and looks wrong.
func (in Inspector) checkOddUsage(ctx context.Context, cases *problem.Found) error {
	warnings, err := report.ReadWarnings(ctx, in.DB)
	for _, w := range slices.DeleteFunc(warnings, in.Meant) {
		// A level that is repeated need only be recorded when it changes.
		if m, configured := in.Meters[w.Meter]; w.Kind == "silent" && (!configured || m.Repeat) {
			continue
		}
		found := cases.Add(problem.Lookup("usage."+w.Kind), w.Fix, "%s", w.Problem)
		found.Subject = problem.Subject{Meter: w.Meter, Tenant: w.TenantKey}
		if w.MayBeChance {
			found.Set(problem.Warning)
		}
	}
	return err
}

// addHeldLevels asks about each meter that has levels, and that no relay has in its settings. While a deployment or a
// scheduled run may still bring it back, that is only a note.
func (in Inspector) addHeldLevels(ctx context.Context, cases *problem.Found, p report.Progress) error {
	if !p.HoldsLevels {
		return nil
	}
	held, err := ReadHeldLevels(ctx, in.DB)
	for _, h := range held {
		line := fmt.Sprintf("%s: {aggregate: %s, …}", h.Meter, h.Aggregate)
		fix := fmt.Sprintf("To bill the levels again, including the time since billing stopped, put `%s` back into "+
			"usage.meters as it was, and restart the relays. To end the levels for good, run `weir usage end-levels %s`.",
			line, h.Meter)
		found := cases.Add(LevelsHeld, fix,
			"no relay has the meter %s in its settings any more, so weir has stopped billing the meter's levels (such "+
				"as seats or storage), for example for tenant %q", h.Meter, h.Tenant)
		found.Subject = problem.Subject{Meter: h.Meter, Tenant: h.Tenant}
		found.Since = &h.Since
		if !h.Overdue {
			found.Set(problem.Note)
		}
	}
	return err
}

// addMovedKeys asks what a key means that is in two series, once for each meter.
func (in Inspector) addMovedKeys(ctx context.Context, cases *problem.Found) error {
	all, err := ReadMovedKeys(ctx, in.DB)
	for _, m := range all {
		const fix = `Give the meter "same_key: moves" if a key's new level replaces its earlier one, or "same_key: adds" if ` +
			`both are owed, as for a replica. Then restart the relays`
		p := cases.Add(SameKey, fix,
			"on meter %s, %s got a new level under other dimensions, while the level under the earlier dimensions "+
				"wasn't set to 0. One example is the key %q of tenant %q in %s. weir can't tell whether the thing has "+
				"moved or now exists twice, so it bills only the new level until you decide",
			m.Meter, units.Plural(int(m.Keys), "key"), m.Key, m.Tenant, m.Dimensions)
		p.Subject = problem.Subject{Meter: m.Meter, Tenant: m.Tenant}
		p.Since = &m.Since
	}
	return err
}

// checkTables warns of writes to attached and subscribed tables that can escape unnoticed.
func (in Inspector) checkTables(ctx context.Context, cases *problem.Found) error {
	for _, views := range []string{
		`SELECT 'source_' || source FROM weir.cursors WHERE source <> 'usage'`,
		`SELECT 'subscription_' || name FROM weir.subscriptions`,
	} {
		var all []string
		err := in.DB.QueryRow(ctx, `SELECT ARRAY(SELECT unwatched FROM (`+views+`) v (name), weir.view_problem(name) WHERE unwatched <> '' ORDER BY name)`).Scan(&all)
		if err != nil && !pgerr.Missing(err) { // a role need not read the cursors that it doesn't move
			return err
		}
		for _, unwatched := range all {
			cases.Add(Unwatched, "compare the table's set-up with docs/relay/tables.md", "%s", unwatched)
		}
	}
	return nil
}

// HasMeters reports whether the database has any meter, or a followed table that feeds one.
func HasMeters(ctx context.Context, db machine.DB) (bool, error) {
	return fetch.Value[bool](ctx, db, "look for meters",
		`SELECT EXISTS (SELECT FROM weir.meters) OR EXISTS (SELECT FROM weir.followed_meters)`)
}
