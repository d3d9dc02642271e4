package apptest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/trial/experiments"
)

func stripeCommand() *kit.Command {
	var o stripeOptions
	c := &kit.Command{
		Use:   "stripe",
		Short: "Check that a Stripe account does what weir assumes",
		Long: `Check that Stripe does what weir assumes: with repeats, corrections, cancellations, the stream,
refusals, sums and error reports. It sends as a relay does, takes a few minutes, and needs no
database. Set WEIR_STRIPE_KEY to the secret key of a Stripe sandbox. A live key is refused.

It creates a customer and a meter, and changes nothing else. At the end, also after Ctrl-C, it
deletes the customer and deactivates the meter: Stripe can't delete a meter. It doesn't check
invoices.

Each assumption holds, differs, or is not checked, as when the key lacks a permission. Stripe's
replies are saved without secrets, for a bug report.

The exit code is 3 if Stripe differs from an assumption that weir relies on with the lane's settings.
Some assumptions only matter with stream: true. Otherwise the exit code is 1 if the test ended early,
saw no usage in Stripe's sums, or couldn't clean up. It is also 1 if a check that protects a bill
couldn't be made, unless the key only lacked a permission.`,
		Example: `  WEIR_STRIPE_KEY=sk_test_… weir test stripe`,
		On:      kit.SettingsOnly,
		Run:     o.run,
	}
	c.StringVar(&o.lane, "lane", "stripe", "`name` of the lane whose key and address to use")
	c.DurationVar(&o.wait, "wait", experiments.DefaultWait, "longest time to wait for Stripe's sums and error reports")
	c.StringVar(&o.save, "save", "", "`file` for Stripe's replies (default: weir-test-stripe-TIME.json)")
	return c
}

type stripeOptions struct {
	lane string
	wait time.Duration
	save string
}

func (o *stripeOptions) run(ctx context.Context, a *kit.App) error {
	check, err := o.prepare(a)
	if err != nil {
		return err
	}
	name := cmp.Or(o.save, time.Now().UTC().Format("weir-test-stripe-20060102-150405.json"))
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return action.Inputf("%w: choose another file for Stripe's replies with --save", err)
	}
	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	if a.OutliveTerminal != nil {
		a.OutliveTerminal(interrupt)
	}
	report, ended := check.Run(ctx)
	unsaved := errors.Join(report.Save(file, a.Cobra.Root().Version), file.Close())

	w := a.Result(struct {
		*experiments.Report
		Replies string `json:"replies"`
	}{Report: report, Replies: name})
	printResults(w, report)
	for _, leftover := range report.Leftovers {
		a.Stderr.Say("Remove this in Stripe's dashboard: %s", leftover)
	}
	if unsaved != nil {
		a.Stderr.Say("Stripe's replies couldn't be saved: %s", kit.ErrorLine(unsaved))
	} else if report.Broken() > 0 {
		w.Say("Please report this as a bug of weir, with the file %s. It has Stripe's replies, without secrets.", name)
	} else {
		w.Say("Stripe's replies are in %s, without secrets.", name)
	}

	switch {
	case report.Broken() > 0:
		return kit.Findings(report.Broken())
	case ended != nil && ctx.Err() != nil:
		return errors.New("the test was interrupted")
	case ended != nil:
		return ended
	case !report.SawUsage():
		return errors.New("no usage was seen in Stripe's sums, so the test can't tell whether bills would be right")
	case report.Unfinished():
		return errors.New("the time ran out before Stripe's sums and error reports were complete: " +
			"run the test again with a longer --wait")
	case len(report.Unproven()) > 0:
		return fmt.Errorf("these checks protect a bill, and couldn't be made: %s. Their lines above say why. "+
			"If the cause has passed, run the test again", strings.Join(report.Unproven(), ", "))
	case len(report.Leftovers) > 0:
		return errors.New("the test couldn't clean up")
	}
	return unsaved
}

// prepare returns the check of the lane's account. It makes no request.
func (o *stripeOptions) prepare(a *kit.App) (*experiments.Check, error) {
	if o.wait <= 0 {
		return nil, action.Inputf("--wait must be more than 0")
	}
	if _, ok := a.Settings.Lanes[o.lane]; !ok {
		return nil, action.Inputf("the configuration has no lane %s: name a lane of type stripe with --lane", o.lane)
	}
	config := experiments.Config{Wait: o.wait, Progress: func(sentence string) { a.Stderr.Say("%s", sentence) }}
	if _, err := lanes.Stripe(a.Settings, o.lane, a.Log(), func(c *stripe.Config) { config.Lane = *c }); err != nil {
		return nil, err
	}
	check, err := experiments.New(config)
	if errors.Is(err, experiments.ErrLiveKey) {
		return nil, action.Inputf("%w: use the key of a Stripe sandbox, which begins with sk_test_", err)
	}
	if err == nil && config.Lane.URL != "" {
		a.Stderr.Say("Testing %s instead of Stripe's own address.", config.Lane.URL)
	}
	return check, err
}

// printResults prints a line for each assumption, with the explanations below it.
func printResults(w kit.Text, report *experiments.Report) {
	if len(report.Results) == 0 {
		return
	}
	const indent = "             "
	fmt.Fprintln(w)
	if report.Interrupted {
		w.Say("The test was interrupted, so these results are incomplete.")
		fmt.Fprintln(w)
	}
	for _, r := range report.Results {
		w.Say("%-11s  %s: %s", r.Verdict, r.Name, r.Assumption)
		if r.Detail != "" {
			w.Say(indent+"%s", r.Detail)
		}
		if r.Effect != "" {
			w.Say(indent+"→ %s", r.Effect)
		}
	}
	fmt.Fprintln(w)
	w.Say("Assumptions that hold: %d, differ: %d, not checked: %d.",
		report.Count(experiments.Holds), report.Count(experiments.Differs), report.Count(experiments.NotChecked))
	if report.Count(experiments.Differs) > 0 && report.Broken() == 0 {
		w.Say("With this lane's settings, weir relies on none of the assumptions that differ.")
	}
}
