package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/connect"
)

// doctorCommand returns weir doctor.
func doctorCommand() *kit.Command {
	var offline bool
	c := &kit.Command{
		Use:   "doctor",
		Short: "Check the server, schema, slot, privileges and lanes",
		Long: `Check everything that weir needs, mostly by trying it. doctor connects as the relay does. In a
transaction that it rolls back, it enqueues an item, claims it and saves outcomes. It streams from a
temporary slot, and contacts each lane's destination: at a billing provider, it checks the key and meters.

If you run doctor with an operator's or a reader's database role, it looks up the privileges of the relays'
role instead of trying them. It also skips the checks that need a secret file which it can't read.
With several databases it checks all, and compares them, unless --database picks one.
If the schema is from an earlier release, doctor only lists the steps that you need to upgrade.

The checks leave only a gap in the item ids, and an empty message in the write-ahead log that
tests whether commits complete. The exit code is 3 if a check fails.`,
		On: kit.NoDatabase,
		Run: func(ctx context.Context, a *kit.App) error {
			all, err := a.OpenAll(func(c *config.Config) (*connect.Pool, error) { return newRelayPool(ctx, c) })
			if err != nil {
				return err
			}
			defer all.Close()
			settings := a.Settings
			var providers *doctor.Providers
			if !offline && len(settings.OldNames()) == 0 { // an old name may have a destination's address
				providers = doctor.AskProviders(ctx, settings, a.Logger(settings))
			}
			if a.CoversAll() {
				return printFindings(a, append(examineAll(ctx, a, all, providers), providers.Close()...))
			}
			one := all.Get(settings.Label())
			found := doctorOf(a, all, one, providers).Examine(ctx, kit.Reach(ctx, settings.Database.URL, one.Pool))
			return printFindings(a, append(found, providers.Close()...))
		},
	}
	c.BoolVar(&offline, "offline", false, "skip the checks that contact the lanes' destinations")
	return c
}

func doctorOf(a *kit.App, all shards.Set, d *shards.Database, providers *doctor.Providers) *doctor.Doctor {
	db := admin.Of(all, d, a.Logger(d.Settings))
	return &doctor.Doctor{Config: d.Settings, Database: db, Providers: providers, Version: readBuild().Version}
}

// examineWithin limits the checks of each of several databases.
const examineWithin = 5 * time.Minute

func examineAll(ctx context.Context, a *kit.App, all shards.Set, providers *doctor.Providers) []doctor.Finding {
	doctors, found, turns := make([]*doctor.Doctor, len(all)), make([][]doctor.Finding, len(all)), &doctor.Turns{}
	a.Visit(ctx, all, examineWithin, func(ctx context.Context, i int, unreachable error) {
		doctors[i] = doctorOf(a, all, all[i], providers)
		doctors[i].Among, doctors[i].Turns = true, turns
		found[i] = doctors[i].Examine(ctx, unreachable)
	})
	return slices.Concat(doctor.Common(a.Settings, providers), slices.Concat(found...), doctor.Compare(doctors))
}

// printFindings prints the findings. It returns an error if a check failed.
func printFindings(a *kit.App, found []doctor.Finding) error {
	found = doctor.OnlyUpgrades(found)
	failed := 0
	var all kit.Alike[doctor.Finding]
	for i, f := range found {
		if f.Level == doctor.Fail {
			failed++
		}
		key := fmt.Sprint(f.Level, f.Check, kit.Shape(f.Database, f.What+f.Fix))
		switch {
		case f.Database == "":
			key = fmt.Sprint(i)
		case f.Level == doctor.OK: // one example is enough
			key = f.Check
		}
		all.Add(key, f.Database, f)
	}
	if a.CoversAll() { // the worst comes last, where a terminal shows it
		order := []doctor.Level{doctor.OK, doctor.Note, doctor.Warn, doctor.Fail}
		slices.SortStableFunc(all.Groups, func(x, y *kit.Similar[doctor.Finding]) int {
			return cmp.Compare(slices.Index(order, x.First.Level), slices.Index(order, y.First.Level))
		})
	}
	w := a.Result(found)
	for _, g := range all.Groups {
		f, where := g.First, ""
		switch {
		case len(g.Labels) > 1 && f.Level == doctor.OK:
			where = fmt.Sprintf(" [%s and %d more]", f.Database, len(g.Labels)-1)
		case f.Database != "":
			where = " [" + f.Database + "]"
		}
		w.Say("%-4s  %s%s: %s", f.Level, checkTitle(a.Settings, f.Check), where, f.What)
		if f.Fix != "" {
			w.Say("      → %s", f.Fix)
		}
		if f.Level != doctor.OK {
			g.PrintOthers(w, "      ")
		}
	}
	return kit.Findings(failed)
}

// checkTitle returns what the text calls a check. JSON always has the check's name, on which scripts rely.
func checkTitle(settings *config.Config, check string) string {
	if check == "bills" && settings.Purposes().OnlyMessages() {
		return "items"
	}
	return check
}
