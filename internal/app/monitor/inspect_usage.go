package monitor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/home"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/count"
	"github.com/weir-relay/weir/internal/engine/count/report"
	"github.com/weir-relay/weir/internal/engine/unbilled"
	"github.com/weir-relay/weir/internal/engine/verify/payers"
)

// Plans returns what relays say about meters of raw usage, or nil for nil.
func Plans(relays []home.Relay) (plans []count.Plan) {
	for _, r := range relays {
		plans = append(plans, count.Plan{Relay: r.Owner, Meters: r.Meters})
	}
	return plans
}

// uncountedFor is how long usage may wait for a cut before something is wrong.
const uncountedFor = 5 * time.Minute

// hasMeters reports whether the settings or a relay have meters. Whoever looks need not have the relays' settings, so
// while no relay runs, the database decides.
func (in *Inspection) hasMeters(ctx context.Context, relays []home.Relay) (bool, error) {
	if in.Counts() {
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
func (in *Inspection) meterDifferences(ctx context.Context, relays []home.Relay) ([]count.Difference, error) {
	starting := map[string]bool{}
	for _, r := range relays {
		if time.Since(r.StartedAt).Abs() < storingTakes {
			starting[r.Owner] = true
		}
	}
	if len(starting) == 0 {
		return count.Differences(ctx, in.DB, Plans(relays))
	}
	stored, err := fetch.Values[string](ctx, in.DB, "look for meters", `SELECT DISTINCT meter FROM weir.meters`)
	if err != nil {
		return nil, err
	}
	all, err := count.Differences(ctx, in.DB, Plans(relays))
	isNew := func(d count.Difference) bool { return starting[d.Relay] && !slices.Contains(stored, d.Meter) }
	return slices.DeleteFunc(all, isNew), err
}

// checkUsage looks for raw usage that isn't counted, or is counted wrongly. Held windows are part of Safety.
func checkUsage(ctx context.Context, in *Inspection) error {
	relays, err := home.Relays(ctx, in.DB)
	if err != nil {
		return err
	}
	if err := in.addRenamedLanes(ctx, relays); err != nil {
		return err
	}
	metered, err := in.hasMeters(ctx, relays)
	if err != nil {
		return err
	}
	if !metered {
		p, err := report.ReadProgress(ctx, in.DB)
		if slices.ContainsFunc(p.Sources, func(s report.SourceProgress) bool { return s.Uncounted }) {
			in.Add(count.NoMeters, "add usage.meters to the configuration of a relay", "there is raw usage that no relay counts, so it isn't billed")
		}
		if pgerr.Missing(err) { // without meters, the role need not read usage
			return nil
		}
		if err != nil {
			return err
		}
		return in.addHeldLevels(ctx, p)
	}
	differences, err := in.meterDifferences(ctx, relays)
	if err != nil {
		return err
	}
	questions, err := in.Settings.MeterQuestions(ctx, in.DB)
	if err := in.addAll(questions, err); err != nil {
		return err
	}
	for _, d := range differences {
		if slices.ContainsFunc(questions, func(q problem.Case) bool { return q.Meter == d.Meter }) {
			continue
		}
		found := in.Add(count.MetersDiffer, d.Mend(), "%v", d)
		deploys := func(r home.Relay) bool { return r.Owner == d.Relay && time.Since(r.StartedAt) < deployTakes }
		if !d.Mode() && !d.Shadow() && slices.ContainsFunc(relays, deploys) {
			found.Set(problem.Warning)
		}
	}
	p, err := report.ReadProgress(ctx, in.DB)
	if err != nil {
		return err
	}
	in.addDrift(ctx, p)
	if err := in.addMovedKeys(ctx); err != nil {
		return err
	}
	if err := in.addHeldLevels(ctx, p); err != nil {
		return err
	}
	for _, s := range p.Sources {
		switch age := time.Since(s.CutAt); {
		case s.Problem != "":
			in.Add(count.SourceFails, "until then, it isn't billed in full: see weir usage status",
				"%s: %s", s.Relation(), s.Problem)
		case s.Uncounted && age > uncountedFor:
			found := in.Add(count.Lags, "start a relay that has usage.meters; if one runs, its log says why", "there is usage in %s that isn't counted, and the last cut was %s ago", s.Relation(), units.Age(age))
			found.Since = &s.CutAt
		}
	}
	if view := in.Settings.Usage.CustomersView(); view != "" {
		return in.addAll(payers.Problems(ctx, in.DB, view))
	}
	return nil
}

// addDrift adds the rows that differ from what was counted, with a tenant and an amount if weir has notes of them.
func (in *Inspection) addDrift(ctx context.Context, p report.Progress) {
	sources := map[string]string{} // by their drift
	readable := true
	for _, s := range p.Sources {
		sources[s.Missed] = s.Source
		readable = readable && s.Problem == ""
	}
	var escapes []unbilled.Escapes
	if len(p.Drift) > 0 && readable {
		escapes, _ = unbilled.ReadEscapes(ctx, in.DB) // the problem stands without them, and the queue shows the error
	}
	for _, drift := range p.Drift {
		found := in.Add(unbilled.Drift, report.MendDrift, "%s", drift)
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
		found.Fix = "settle the rows in the console's queue, or " + found.Fix
	}
}

// addAll adds the results of another package's check.
func (in *Inspection) addAll(found []problem.Case, err error) error {
	for _, p := range found {
		in.found = append(in.found, &p)
	}
	return err
}

// checkStrayCustomers looks for rows of weir.customers that were probably meant for another lane or meter.
func checkStrayCustomers(ctx context.Context, in *Inspection) error {
	var billing []string
	for _, m := range in.Settings.Usage.Meters {
		billing = append(billing, m.Lane)
	}
	strays, err := report.ReadStrayCustomers(ctx, in.DB, billing, slices.Collect(maps.Keys(in.Settings.Lanes)))
	for _, s := range strays {
		found := in.Add(count.StrayCustomers,
			fmt.Sprintf("set exporter in weir.customers to '%s', or delete the rows for '%s' if they are obsolete", s.Lane, s.Unknown),
			"weir.customers has rows for the lane %s, which isn't configured, so tenants such as %q have no customer in the lane %s",
			s.Unknown, s.Tenant, s.Lane)
		found.Tenant = s.Tenant
	}
	if err != nil {
		return err
	}
	return in.addAll(payers.UnknownMeters(ctx, in.DB, slices.Collect(maps.Keys(in.Settings.Usage.Meters))))
}

// checkOddUsage looks for usage that is counted and looks wrong.
func checkOddUsage(ctx context.Context, in *Inspection) error {
	warnings, err := report.ReadWarnings(ctx, in.DB)
	for _, w := range slices.DeleteFunc(warnings, in.Settings.Means) {
		// A level that is repeated need only be recorded when it changes.
		if m, configured := in.Settings.Usage.Meters[w.Meter]; w.Kind == "silent" && (!configured || m.Repeat) {
			continue
		}
		found := in.Add(problem.Lookup("usage."+w.Kind), w.Fix, "%s", w.Problem)
		found.Subject = problem.Subject{Meter: w.Meter, Tenant: w.TenantKey}
	}
	return err
}
