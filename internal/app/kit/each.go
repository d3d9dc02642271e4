package kit

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/crash"
)

// CoversAll reports whether the settings list several databases, and --database picks none.
func (a *App) CoversAll() bool {
	c, err := a.Load()
	return err == nil && c.Label() == "" && c.Several()
}

// Each is what a command with the scope AllDatabases does in each.
type Each[T any] struct {
	Do       func(context.Context, *admin.Database) (T, error)
	Print    func(Text, T)
	Findings func(T) int   // nil: there are none
	Patience time.Duration // for each of several databases; 0: no limit
	// PrintAll prints the results of several databases. nil: with Print, and equal texts once.
	PrintAll func(Text, []Outcome[T])
}

// Outcome is what has come of an Each in one of several databases.
type Outcome[T any] struct {
	Database string          `json:"database"`
	JSON     json.RawMessage `json:"result,omitempty"` // as with --database
	Error    string          `json:"error,omitempty"`
	Fix      string          `json:"fix,omitempty"`

	Result   T              `json:"-"`
	Settings *config.Config `json:"-"`
}

// Run does it in the only database, in the one that --database picks, or else in all. A failure in one of several
// is reported in its place, and outweighs the findings in others.
func (j Each[T]) Run(ctx context.Context, a *App) error {
	if j.Findings == nil {
		j.Findings = func(T) int { return 0 }
	}
	if !a.CoversAll() {
		result, err := j.Do(ctx, a.DB)
		if err != nil {
			return err
		}
		j.Print(a.Result(result), result)
		return Findings(j.Findings(result))
	}
	all := a.DB.All
	outcomes := make([]Outcome[T], len(all))
	a.Visit(ctx, all, j.Patience, func(ctx context.Context, i int, err error) {
		o := Outcome[T]{Database: all[i].Label, Settings: all[i].Settings}
		if err == nil {
			o.Result, err = j.Do(ctx, admin.Of(all, all[i], a.Logger(a.Settings).With("database", o.Database)))
		}
		if err == nil {
			o.JSON, err = a.marshal(o.Settings, o.Result)
		}
		if err != nil {
			o.Error, o.Fix = o.Settings.Advise(ErrorLine(err)), o.Settings.Advise(doctor.Explain(err))
		}
		outcomes[i] = o
	})
	var failed []string
	var failures Alike[Outcome[T]]
	found := 0
	for _, o := range outcomes {
		if o.Error != "" {
			failed = append(failed, o.Database)
			failures.Add(Shape(o.Database, o.Error+o.Fix), o.Database, o)
		} else {
			found += j.Findings(o.Result)
		}
	}
	w := a.Result(map[string]any{"databases": outcomes})
	if j.PrintAll != nil {
		j.PrintAll(w, outcomes)
	} else {
		PrintAlike(w, outcomes, j.Print)
	}
	for _, f := range failures.Groups {
		w.Say("\nFAILED in %s: %s", f.First.Database, f.First.Error)
		if f.First.Fix != "" {
			w.Say("  → %s", f.First.Fix)
		}
		f.PrintOthers(w, "  ")
	}
	if failed != nil {
		return fmt.Errorf("failed in %d of %d databases: %s", len(failed), len(all), config.Some(failed))
	}
	return Findings(found)
}

// Visit is Set.Visit with a limit for each database, and says from time to time which ones aren't done.
func (a *App) Visit(ctx context.Context, all shards.Set, patience time.Duration, do func(ctx context.Context, i int, unreachable error)) {
	done, finished := make([]atomic.Bool, len(all)), make(chan struct{})
	var teller crash.Group
	defer teller.Wait()
	defer close(finished)
	teller.Go(func() {
		for {
			select {
			case <-finished:
				return
			case <-time.After(20 * time.Second):
			}
			var open []string
			for i, d := range all {
				if !done[i].Load() {
					open = append(open, d.Label)
				}
			}
			a.Stderr.Say("Done with %d of %d databases. Waiting for %s.", len(all)-len(open), len(all), config.Some(open))
		}
	})
	all.Visit(ctx, func(i int, err error) {
		defer done[i].Store(true)
		ctx, cancel := ctx, func() {}
		if patience > 0 {
			ctx, cancel = context.WithTimeout(ctx, patience)
		}
		defer cancel()
		if err != nil {
			err = &doctor.UnreachableError{URL: all[i].Settings.Database.URL, Err: err}
		}
		do(ctx, i, err)
	})
}

// PrintAlike prints each different result once, below the databases that have it.
func PrintAlike[T any](w Text, outcomes []Outcome[T], print func(Text, T)) {
	var texts Alike[string]
	for _, o := range outcomes {
		if o.Error == "" {
			var text strings.Builder
			print(Text{Writer: &text}, o.Result)
			advised := o.Settings.Advise(text.String()) // a command is for one database, so it stands for no other's
			texts.Add(advised, o.Database, advised)
		}
	}
	for _, t := range texts.Groups {
		w.Say("%s:", Which(t.Labels, len(outcomes)))
		for line := range strings.Lines(t.First) {
			fmt.Fprintln(w, strings.TrimRight("  "+line, " \n"))
		}
	}
}
