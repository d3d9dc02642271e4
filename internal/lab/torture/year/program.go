package year

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/process"
)

// command runs weir, and returns its standard output and its CPU time.
func (w *world) command(ctx context.Context, args ...string) ([]byte, time.Duration, error) {
	return w.commandWith(ctx, nil, args...)
}

// commandWith is command with more variables in the environment.
func (w *world) commandWith(ctx context.Context, env []string, args ...string) ([]byte, time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	weir := process.Options{Program: w.program, Home: w.server.Folder, Env: append(env, "GOGC=off", "GOMAXPROCS=1")}
	c := weir.Command(ctx, args...)
	c.Dir = weir.Home
	c.Stderr = &w.journal
	kept := w.sessions[args[0]]
	if kept != nil {
		c.Env = append(c.Env, "WEIR_DATABASE_URL="+kept.URL())
	}
	out, err := c.Output()
	if kept != nil {
		err = errors.Join(err, kept.Wait())
	}
	if c.ProcessState == nil {
		return nil, 0, err
	}
	return out, c.ProcessState.UserTime() + c.ProcessState.SystemTime(), err
}

// once runs weir run --once. If the seed sets the pace, that of an evening asks for the sums of the whole day.
func (w *world) once(ctx context.Context, r run) {
	var env []string
	if r.doctor && w.setsPace {
		env = []string{fmt.Sprint("WEIR_RECONCILE_REQUESTS_PER_HOUR=", stage.DayInOneRound(15*time.Minute))}
	}
	_, took, err := w.commandWith(ctx, env, "run", "--once")
	w.result.Runs++
	w.result.RunCPU += took
	if err != nil {
		w.find("run", "weir run --once fails at %s: %v", stamp(r.at), err)
	}
}

// problem is a finding of weir doctor.
type problem struct{ Level, Code, What, Fix string }

// codes has the problem that names each mistake.
var codes = map[Mistake]string{
	Overlap:      "payers.two_subscriptions",
	Draft:        "invoice.draft",
	NoPrice:      "invoice.no_price",
	Forgotten:    "payers.unnamed",
	Unsubscribed: "invoice.free_or_owed",
}

// staged are the problems that the stage really has: Postgres's clock jumps, and the story vacuums instead of it.
var staged = []string{"setup.clock", "setup.autovacuum"}

// asks reports whether a problem wants a decision about invoices, and blames no mistake.
func (p problem) asks() bool {
	blames := slices.Contains(slices.Collect(maps.Values(codes)), p.Code) || p.Code == "invoice.no_subscription"
	return p.Level == "fail" && strings.HasPrefix(p.Code, "invoice.") && !blames
}

var customerName = regexp.MustCompile(`cus_\w+|[0-9a-f-]{36}`)

// doctor runs weir doctor, which may fail only for the mistake, or for differences that need a person.
func (w *world) doctor(ctx context.Context, r run) error {
	out, took, failed := w.command(ctx, "doctor", "--json")
	w.result.Checks++
	w.result.CheckCPU += took
	var problems []problem
	if err := json.Unmarshal(out, &problems); err != nil {
		return fmt.Errorf("weir doctor: %w", errors.Join(failed, err))
	}
	var attended bool
	if w.Mistake == "" && slices.ContainsFunc(problems, problem.asks) {
		var err error
		if attended, err = w.attend(ctx); err != nil {
			return err
		}
	}
	for _, p := range problems {
		if p.Level != "ok" && p.Level != "note" && !strings.HasPrefix(p.Code, "setup.") {
			w.note("doctor: %+v", p)
		}
		switch {
		case p.Level != "fail" || slices.Contains(staged, p.Code), attended && p.asks(), w.awaitsAnswer(p, r.at):
		case p.Code == "usage.silent" && r.at.After(w.moment(w.moments()-1)): // true: the story has no usage after that
		case p.Code == "tables.reinserted" && !w.slips[RestoredRows].IsZero() && r.at.After(w.slips[RestoredRows]):
			if err := w.sayRowsReplace(ctx); err != nil {
				return err
			}
		case w.namesMistake(p) && r.at.After(w.planted):
			w.result.Found = p.What
		default:
			key := p.Code + customerName.FindString(p.What)
			w.find(key, "false alarm from %s on: %s: %s", stamp(r.at), p.Code, p.What)
		}
	}
	return nil
}

func (w *world) namesMistake(p problem) bool {
	names := strings.Contains(p.What, victim) || strings.Contains(p.What, w.provider.id(victim))
	amount := w.Mistake == Forgotten || strings.Contains(strings.ReplaceAll(p.What, ",", ""), fmt.Sprint(atStake))
	return names && amount && p.Code == codes[w.Mistake] && p.Fix != ""
}
