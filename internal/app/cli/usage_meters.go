package cli

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// usageMetersCommand returns weir usage meters, which checks and creates the meters at Stripe.
func (a *app) usageMetersCommand() *cobra.Command {
	var apply bool
	c := &cobra.Command{
		Use:   "meters",
		Short: "Check the Stripe meters that usage.meters needs, and create missing ones",
		Long: `Check that Stripe has a meter with the right formula for each entry of usage.meters. The
aggregate "last" needs the formula "last". All other aggregates, including "count", need "sum".

--apply creates the missing meters, in the mode of the lane's key, which must be allowed to write
meters. It never changes an existing meter. The exit code is 3 if a meter is missing or wrong.`,
		Example: `  weir usage meters
  weir usage meters --apply`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			settings, err := a.config()
			if err != nil {
				return err
			}
			meters, err := admin.StripeMeters(c.Context(), settings, a.logger(settings), apply)
			if err != nil && len(meters) == 0 {
				return err
			}
			count := map[string]int{}
			for _, m := range meters {
				count[m.Status]++
			}
			// Also after an error: some meters may have been created.
			if err := errors.Join(err, a.emit(meters, func(w io.Writer) { printStripeMeters(w, meters, count) })); err != nil {
				return err
			}
			return findings(count[admin.MeterMissing] + count[admin.MeterWrong])
		},
	}
	c.Flags().BoolVar(&apply, "apply", false, "create the missing meters")
	return c
}

func printStripeMeters(w io.Writer, meters []admin.StripeMeter, count map[string]int) {
	if len(meters) == 0 {
		fmt.Fprintln(w, "No meter of usage.meters is sent to Stripe.")
		return
	}
	var rows [][]string
	for _, m := range meters {
		rows = append(rows, []string{m.Meter, m.Aggregate, m.Lane, m.Mode, m.Event, m.Formula, m.Status})
	}
	table(w, []string{"METER", "AGGREGATE", "LANE", "MODE", "EVENT NAME", "NEEDS FORMULA", "AT STRIPE"}, rows)
	for _, m := range meters {
		if m.Problem != "" {
			fmt.Fprintf(w, "\n%s\n", sanitize.Line(m.Problem))
		}
	}
	if n := count[admin.MeterMissing]; n > 0 {
		fmt.Fprintf(w, "\nStripe lacks %s. Nothing was changed. Add --apply to create what is missing.\n", units.Plural(n, "meter"))
	}
	if n := count[admin.MeterCreated]; n > 0 {
		fmt.Fprintf(w, "\nCreated %s. Stripe bills a meter once a subscription has a price on it.\n"+
			"If items were quarantined meanwhile, weir requeue --reason-code meter_unknown sends them.\n", units.Plural(n, "meter"))
	}
}
