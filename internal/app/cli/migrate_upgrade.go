package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/migrations"
)

// upgradePreview is the steps of an upgrade in each database that has any.
type upgradePreview struct {
	Upgrades []labelledUpgrade `json:"upgrades"`
	Token    string            `json:"token"`
}

type labelledUpgrade struct {
	Database string `json:"database,omitempty"`
	doctor.Upgrade
}

// confirmUpgrade returns an error if no database may be migrated yet: the upgrade has steps that nobody has confirmed, or
// relays run. Migrating only some would leave an installation that neither release can serve. It leaves any other
// failure to that database's migration.
func confirmUpgrade(ctx context.Context, a *kit.App) error {
	all := a.DB.All
	if !a.CoversAll() {
		all = shards.Set{all.Get(a.Settings.Label())}
	}
	upgrades := make([]*doctor.Upgrade, len(all))
	relays := make([]error, len(all))
	a.Visit(ctx, all, time.Minute, func(ctx context.Context, i int, unreachable error) {
		db := all[i]
		if unreachable != nil {
			upgrades[i] = doctor.FindUpgrade(ctx, db.Settings, nil)
			return
		}
		if upgrades[i] = doctor.FindUpgrade(ctx, db.Settings, db.Pool); upgrades[i] != nil {
			relays[i] = migrations.CheckRelays(ctx, db.Settings.Database.URL.Reveal())
		}
	})
	var preview upgradePreview
	for i, u := range upgrades {
		if u != nil && len(u.Steps) > 0 {
			preview.Upgrades = append(preview.Upgrades, labelledUpgrade{Database: all[i].Label, Upgrade: *u})
		}
	}
	if preview.Upgrades == nil {
		return refuseRelays(a, all, relays)
	}
	hasOldNames := len(a.Settings.OldNames()) > 0
	a.Action.Show(preview.Upgrades)
	if a.Action.Yes && !hasOldNames {
		stale := a.Action.Stale()
		a.Action.Yes = false // the settings get their own preview, if they need one
		a.Action.Given = ""
		return cmp.Or(stale, refuseRelays(a, all, relays))
	}
	preview.Token = a.Action.Token
	w := a.Result(preview)
	printSteps(w, preview.Upgrades)
	if hasOldNames {
		return action.Inputf("nothing was changed: first update the outdated settings that are listed above")
	}
	if err := refuseRelays(a, all, relays); err != nil {
		return err
	}
	a.Offer(w, "Nothing was changed. Take those steps, and run this command again. To migrate all the same:")
	return kit.Findings(len(preview.Upgrades))
}

// printSteps prints each different upgrade once.
func printSteps(w kit.Text, all []labelledUpgrade) {
	var texts kit.Alike[string]
	for _, u := range all {
		texts.Add(u.Error(), u.Database, u.Error())
	}
	for _, t := range texts.Groups {
		if t.Labels[0] != "" {
			w.Say("In %s:", config.Some(t.Labels))
		}
		fmt.Fprintln(w, t.First)
	}
}

// refuseRelays returns an error if one of the results of CheckRelays says that relays run.
func refuseRelays(a *kit.App, all shards.Set, found []error) error {
	if !a.CoversAll() && errors.Is(found[0], migrations.ErrRelaysRun) {
		return found[0]
	}
	var labels []string
	var refusals kit.Alike[string]
	for i, err := range found {
		if errors.Is(err, migrations.ErrRelaysRun) {
			labels = append(labels, all[i].Label)
			refusals.Add(err.Error(), all[i].Label, kit.ErrorLine(err))
		}
	}
	if labels == nil {
		return nil
	}
	for _, refusal := range refusals.Groups {
		a.Stderr.Say("%s: %s", config.Some(refusal.Labels), refusal.First)
	}
	return fmt.Errorf("no database was changed, since relays are running in %s: stop them first", config.Some(labels))
}
