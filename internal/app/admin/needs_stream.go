package admin

import (
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/core/unvouched"
)

// streamProblems returns what Stripe's meter event stream may have dropped, and what keeps weir from learning of that.
func streamProblems(s *monitor.Safety) (all []problem.Case) {
	if len(s.Unvouched) > 0 {
		all = append(all, problem.New("unverified.streamed", problem.Info,
			"Relays compare them with Stripe's sums once their hour is over. Those that it lacks then wait in `weir queue`, "+
				"for `weir replace`. Don't send them again before.",
			"%s They took its stream just before it refused a single call.", mayBeDropped(s.Unvouched)))
	}
	for _, r := range s.ReportsRefused {
		level, effect := problem.Info, "So its items wait for single calls, instead of taking the stream."
		if r.Needed {
			level, effect = problem.Warn, "So only the sums and the invoices show which events Stripe drops."
		}
		all = append(all, problem.New("unverified.reports", level,
			"Give the key the permission to read events, or use a secret key. Relays notice that by themselves.",
			"The key of lane `%s` may not read Stripe's error reports. %s", r.Lane, effect).In(r.Lane))
	}
	return all
}

// mayBeDropped names such usage in a sentence.
func mayBeDropped(all []unvouched.Usage) string {
	var items int64
	var amounts []string
	for _, u := range all {
		items += u.Items
		amounts = append(amounts, fmt.Sprintf("%s of %s", u.Amount, u.Meter))
	}
	return fmt.Sprintf("Stripe may have dropped %s (%s).", agreeing(items, "item", "items"), strings.Join(amounts, ", "))
}
