package usage

import (
	"cmp"
	"context"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/units"
)

// metersCommand returns weir usage meters, which checks and creates the meters at Stripe.
func metersCommand() *kit.Command {
	var apply bool
	c := &kit.Command{
		Use:   "meters",
		Short: "Check the Stripe meters that usage.meters needs, and create missing ones",
		Long: `Check that Stripe has a meter with the right formula for each entry of usage.meters. The
aggregate "last" needs the formula "last". All other aggregates, including "count", need "sum".

--apply creates the missing meters, in the mode of the lane's key, which must be allowed to write
meters. It never changes an existing meter. The exit code is 3 if a meter is missing or wrong.`,
		Example: `  weir usage meters
  weir usage meters --apply`,
		On: kit.SettingsOnly,
		Run: func(ctx context.Context, a *kit.App) error {
			settings := a.Settings
			meters, err := lanes.StripeMeters(ctx, settings, a.Logger(settings), apply)
			if err != nil && len(meters) == 0 {
				return err
			}
			count := map[string]int{}
			for _, m := range meters {
				count[m.Status]++
			}
			// Also after an error: some meters may have been created.
			printStripeMeters(a.Result(meters), meters, count)
			return cmp.Or(err, kit.Findings(count[lanes.MeterMissing]+count[lanes.MeterWrong]))
		},
	}
	c.BoolVar(&apply, "apply", false, "create the missing meters")
	return c
}

func printStripeMeters(w kit.Text, meters []lanes.StripeMeter, count map[string]int) {
	t := w.Table("METER", "AGGREGATE", "LANE", "MODE", "EVENT NAME", "NEEDS FORMULA", "AT STRIPE")
	for _, m := range meters {
		t.Row(m.Meter, m.Aggregate, m.Lane, m.Mode, m.Event, m.Formula, m.Status)
	}
	t.PrintOr("No meter of usage.meters is sent to Stripe.")
	for _, m := range meters {
		if m.Problem != "" {
			w.Say("\n%s", m.Problem)
		}
	}
	if n := count[lanes.MeterMissing]; n > 0 {
		w.Say("\nStripe lacks %s. Nothing was changed. Add --apply to create what is missing.", units.Plural(n, "meter"))
	}
	if n := count[lanes.MeterCreated]; n > 0 {
		w.Say("\nCreated %s. Stripe bills a meter once a subscription has a price on it.\n"+
			"If items were quarantined meanwhile, weir queue says how to bill them.", units.Plural(n, "meter"))
	}
}
