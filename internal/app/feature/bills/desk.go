package bills

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/store"
)

func desk() kit.Desk {
	return kit.Desk{
		Title: "Invoice lines that differ",
		Cases: unsettledCases,
		Commands: map[string]kit.Button{
			"invoices carry":     {Verb: "carry forward", New: invoicesCarryCommand},
			"invoices write-off": {Verb: "write off", New: writeOffButton},
		},
	}
}

// writeOffButton returns weir invoices write-off for the console, whose buttons have asked which kind it is.
func writeOffButton() *kit.Command {
	c := invoicesWriteOffCommand()
	c.Long = "Nothing is sent. This can't be undone. Usage that arrives later is listed again."
	return c
}

// writeOff returns the choice that writes a line off with one more flag.
func writeOff(line url.Values, flag, manner string) kit.Choice {
	flags := maps.Clone(line)
	flags.Set(flag, "true")
	return kit.Choice{Command: "invoices write-off", Flags: flags, Manner: manner}
}

func unsettledCases(ctx context.Context, db *admin.Database) (all []kit.Case, err error) {
	lines, err := lateUsage(ctx, db.First(), store.Filter{Limit: monitor.Most})
	lines = slices.DeleteFunc(lines, func(l LateLine) bool { return l.Settling })
	for _, l := range lines[:min(len(lines), kit.MostCases)] {
		var causes []string
		for _, c := range l.Causes {
			causes = append(causes, causeText(c))
		}
		if l.PolicyNote != "" {
			causes = append(causes, "not carried: "+l.PolicyNote)
		}
		c := kit.Case{
			Subject: problem.Subject{Lane: l.Lane, Customer: l.Customer, Meter: l.Meter},
			Amount:  l.Amount.String(),
			Why:     "Period from " + l.Start.UTC().Format("2 Jan") + ": " + strings.Join(causes, "; "),
		}
		flags := url.Values{"lane": {l.Lane}, "customer": {l.Customer}, "invoice": {l.Invoice}, "meter": {l.Meter}}
		if !l.Missed.IsZero() {
			c.Choices = append(c.Choices, kit.Choice{Command: "invoices carry", Flags: flags})
		}
		byHand := "as billed by hand"
		if l.Amount.IsNegative() {
			byHand = "as refunded by hand"
		}
		c.Choices = append(c.Choices, writeOff(flags, "waived", "as waived"), writeOff(flags, "billed-by-hand", byHand))
		all = append(all, c)
	}
	return all, err
}
