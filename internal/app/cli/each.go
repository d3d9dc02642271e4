package cli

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

// coversAll reports whether the settings list several databases, and --database picks none.
func (a *app) coversAll() bool {
	c, err := a.config()
	return err == nil && c.Label() == "" && c.Several()
}

// job is what a command with the scope AllDatabases does in each.
type job[T any] struct {
	do       func(context.Context, *admin.Database) (T, error)
	print    func(Text, T)
	findings func(T) int   // nil: there are none
	patience time.Duration // for each of several databases; 0: no limit
	// printAll prints the results of several databases. nil: with print, and equal texts once.
	printAll func(Text, []outcome[T])
}

// outcome is what has come of a job in one of several databases.
type outcome[T any] struct {
	Database string          `json:"database"`
	JSON     json.RawMessage `json:"result,omitempty"` // as with --database
	Error    string          `json:"error,omitempty"`
	Fix      string          `json:"fix,omitempty"`

	result   T
	settings *config.Config
}

// Run does a job in the only database, in the one that --database picks, or else in all. A failure in one of several
// is reported in its place, and outweighs the findings in others.
func (j job[T]) Run(ctx context.Context, a *app) error {
	if j.findings == nil {
		j.findings = func(T) int { return 0 }
	}
	if !a.coversAll() {
		result, err := j.do(ctx, a.DB)
		if err != nil {
			return err
		}
		j.print(a.result(result), result)
		return findings(j.findings(result))
	}
	all := a.DB.All
	outcomes := make([]outcome[T], len(all))
	a.visit(ctx, all, j.patience, func(ctx context.Context, i int, err error) {
		o := outcome[T]{Database: all[i].Label, settings: all[i].Settings}
		if err == nil {
			o.result, err = j.do(ctx, admin.Of(all, all[i], a.logger(a.loaded).With("database", o.Database)))
		}
		if err == nil {
			o.JSON, err = a.marshal(o.settings, o.result)
		}
		if err != nil {
			o.Error, o.Fix = o.settings.Advise(errorLine(err)), o.settings.Advise(doctor.Explain(err))
		}
		outcomes[i] = o
	})
	var failed []string
	found := 0
	for _, o := range outcomes {
		if o.Error != "" {
			failed = append(failed, o.Database)
		} else {
			found += j.findings(o.result)
		}
	}
	w := a.result(map[string]any{"databases": outcomes})
	if j.printAll != nil {
		j.printAll(w, outcomes)
	} else {
		printAlike(w, outcomes, j.print)
	}
	printFailed(w, outcomes)
	if failed != nil {
		return fmt.Errorf("failed in %d of %d databases: %s", len(failed), len(all), config.Some(failed))
	}
	return findings(found)
}

// visit is Set.Visit with a limit for each database, and says from time to time which ones aren't done.
func (a *app) visit(ctx context.Context, all shards.Set, patience time.Duration, do func(ctx context.Context, i int, unreachable error)) {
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
			a.stderr.Say("Done with %d of %d databases. Waiting for %s.", len(all)-len(open), len(all), config.Some(open))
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

// printAlike prints each different result once, below the databases that have it.
func printAlike[T any](w Text, outcomes []outcome[T], print func(Text, T)) {
	var texts alike[string]
	for _, o := range outcomes {
		if o.Error == "" {
			var text strings.Builder
			print(Text{Writer: &text}, o.result)
			texts.add(text.String(), o.Database, o.settings.Advise(text.String()))
		}
	}
	for _, t := range texts.groups {
		w.Say("%s:", which(t.labels, len(outcomes)))
		for line := range strings.Lines(t.first) {
			fmt.Fprintln(w, strings.TrimRight("  "+line, " \n"))
		}
	}
}

func printFailed[T any](w Text, outcomes []outcome[T]) {
	var failures alike[outcome[T]]
	for _, o := range outcomes {
		if o.Error != "" {
			failures.add(shape(o.Database, o.Error+o.Fix), o.Database, o)
		}
	}
	for _, f := range failures.groups {
		w.Say("\nFAILED in %s: %s", f.first.Database, f.first.Error)
		if f.first.Fix != "" {
			w.Say("  → %s", f.first.Fix)
		}
		f.printOthers(w, "  ")
	}
}
