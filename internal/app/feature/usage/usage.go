package usage

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/cutover"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/home"
)

func statusCommand() *kit.Command {
	return &kit.Command{
		Use:   "status",
		Short: "Show how far usage is counted, and which windows wait",
		Run:   showUsage,
	}
}

// UsageStatus is how far usage is counted, and which relays would bill it otherwise.
type UsageStatus struct {
	report.Progress
	Differences []count.Difference `json:"differences"`
	Warnings    []report.Warning   `json:"warnings"`
	Shadows     []cutover.Shadow   `json:"shadow,omitempty"`
}

// showUsage reads none of the rows of usage.
func showUsage(ctx context.Context, a *kit.App) (err error) {
	var s UsageStatus
	if s.Progress, err = report.ReadProgress(ctx, a.DB); err != nil {
		return err
	}
	if s.Warnings, err = report.ReadWarnings(ctx, a.DB); err != nil {
		return err
	}
	s.Warnings = slices.DeleteFunc(s.Warnings, a.Settings.Means)
	if s.Shadows, err = cutover.ReadShadows(ctx, a.DB); err != nil {
		return err
	}
	relays, err := home.Relays(ctx, a.DB)
	if err != nil {
		return err
	}
	if s.Differences, err = count.Differences(ctx, a.DB, count.Plans(relays)); err != nil {
		return err
	}
	w := a.Result(s)
	printProgress(w, s.Progress)
	for _, shadow := range s.Shadows {
		w.Say("\n%s\n  → weir usage cutover shows who bills what", shadow.String())
	}
	for _, warning := range s.Warnings {
		w.Say("\nWARNING: %s\n  → %s", warning.Problem, warning.Fix)
	}
	for _, d := range s.Differences {
		w.Say("\n%s\n  → %s", d.String(), d.Mend())
	}
	return nil
}

func printProgress(w kit.Text, p report.Progress) {
	for _, s := range p.Sources {
		of := "rows"
		if s.Source != store.Own {
			of = "rows of " + s.Source
		}
		w.Say("%d %s are counted. The last aggregation pass was %s ago.", s.Rows, of, units.Age(time.Since(s.CutAt)))
		if s.Problem != "" {
			w.Say("%s: %s.", s.Relation(), s.Problem)
		}
		if s.Uncounted {
			w.Say("There are %s that aren't counted yet.", of)
		}
	}
	for _, drift := range p.Drift {
		w.Say("DRIFT in %s.\n  → %s", drift, report.MendDrift)
	}
	if p.InDoubt > 0 {
		w.Say("The destination may have received %s before a failover, with another value than weir has now. weir list "+
			"--in-doubt lists these items.\nRelays compare a billing provider's sums, and bill the difference. If that "+
			"takes more than a day, weir doctor says what to do.", units.Plural(p.InDoubt, "item"))
	}
	t := w.Table("SOURCE", "METER", "STATE", "WINDOWS", "SINCE")
	for _, wait := range p.Waiting {
		state := "open"
		if wait.Held != "" {
			state = "held: " + wait.Held
		}
		t.Row(wait.Source, wait.Meter, state, wait.Windows, wait.Since)
	}
	t.PrintOr("No counted usage is waiting to be enqueued.")
	said := map[string]bool{"": true}
	for _, wait := range p.Waiting {
		if reason := count.HeldFor(wait.Held); !said[reason.Code] {
			said[reason.Code] = true
			w.Say("%s: %s.\n  → %s", reason.Name(), reason.Title, reason.Fix)
		}
	}
}

func adoptCommand() *kit.Command {
	var copied time.Time
	c := &kit.Command{
		Use:   "adopt --copied-at TIME",
		Short: "Resume counting after a restore from pg_dump or logical replication",
		Long: `Resume counting usage in a database that was restored from pg_dump or filled by logical
replication. In such a copy, weir can't tell which rows the original has already counted.

Set --copied-at to a time after the last copied row, and before the first row written in this
database. The preview shows what would happen to the rows, and prints a token. --yes --token
does it. Producers' inserts wait while it runs.`,
		Confirm: action.Unsigned,
		Check: func(a *kit.App) error {
			if copied.IsZero() {
				return action.Inputf(`--copied-at "": write a time as in 2026-03-01T14:00:00Z`)
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			act := &a.Action
			found, err := count.Adopt(ctx, a.DB, copied, func(now count.Adoption) bool {
				act.Show(copied.UTC(), now.Counted, now.Uncounted)
				act.Done = act.Yes && act.Stale() == nil
				return act.Done
			})
			if err := cmp.Or(err, act.Stale()); err != nil {
				return err
			}
			w := a.Result(AdoptedUsage{Outcome: act.Outcome, Adoption: found})
			w.Say("%d rows were already counted in the original database: weir removes those rows, and keeps their "+
				"totals.\n%d rows came with the copy uncounted, and %d were written in this database: relays count "+
				"these now.",
				found.Counted, found.Uncounted, found.WrittenHere)
			printMismatch(w, found)
			a.Conclude(w, "")
			return nil
		},
	}
	c.InstantVar(&copied, "copied-at", "`time` at which the copy was made, as in 2026-03-01T14:00:00Z; required")
	return c
}

// printMismatch warns if an adoption takes other rows for counted than the original had counted.
func printMismatch(w kit.Text, a count.Adoption) {
	switch surplus := int(a.Counted - a.Expected); {
	case surplus > 0:
		w.Say("WARNING: the original had counted only %d rows, so this removes %s without billing that usage.\nEither "+
			"--copied-at is too late, or somebody has inserted rows whose column xact was copied from other rows.",
			units.Count(a.Expected), units.Plural(surplus, "row"))
	case surplus < 0:
		w.Say("WARNING: the original had counted %d rows, so this may bill %s twice.\nEither --copied-at is too early, "+
			"or the copy lacks rows.", units.Count(a.Expected), units.Plural(-surplus, "row"))
	}
}

// AdoptedUsage is what became of a copy's usage, or would.
type AdoptedUsage struct {
	action.Outcome
	count.Adoption
}
