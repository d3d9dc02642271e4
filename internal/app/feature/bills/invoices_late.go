package bills

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func lineFlags(c *kit.Command, f *store.Filter) {
	c.StringVar(&f.Lane, "lane", "", "only this `lane`")
	c.StringVar(&f.Customer, "customer", "", "only this `customer`, by id or ingest alias")
	c.StringVar(&f.Invoice, "invoice", "", "only the invoice with this `id`")
	c.StringVar(&f.Meter, "meter", "", "only the meter with this `event_name`")
}

func invoicesLateCommand() *kit.Command {
	var filter store.Filter
	c := &kit.Command{
		Use:   "late",
		Short: "List usage that missed its invoice, and other unsettled differences",
		Long: `List usage that missed its invoice or is on no invoice, and all other differences that nobody
has settled, by customer. It shows what the latest comparison has stored, without asking the provider.

An amount is negative if the customer was billed too much. MISSED is the part of UNBILLED that
weir invoices carry can bill on a later invoice. The exit code is 3 if anything needs you.`,
		Example: "  weir invoices late --customer cus_42 --json",
		On:      kit.FirstDatabase,
		Run: func(ctx context.Context, a *kit.App) error {
			lines, err := lateUsage(ctx, a.DB, filter)
			if err != nil {
				return err
			}
			out, absent := map[string]any{"lines": lines}, checkDatabases(ctx, a.DB)
			if absent != nil {
				absent = fmt.Errorf("invoices can't be compared at the moment, so this list may be out of date: %w", absent)
				out["incomplete"] = absent.Error()
			}
			w := a.Result(out)
			if absent != nil && len(lines) > 0 {
				w.Say("Warning: %s.", absent.Error())
			}
			if len(lines) == 0 {
				w.Say("None of the invoice lines that weir has compared has an unsettled difference.")
				return absent
			}
			printLate(w, lines)
			lines = slices.DeleteFunc(slices.Clone(lines), func(l LateLine) bool { return l.Settling })
			if len(lines) == 0 {
				return absent
			}
			for _, advice := range lineAdvice(lines) {
				w.Say("%s", advice)
			}
			if slices.ContainsFunc(lines, func(l LateLine) bool { return !l.Missed.IsZero() }) {
				w.Say("MISSED is the part that weir can usually carry forward. Bill the missed usage on the next invoice with " +
					"weir invoices carry, or give it up with weir invoices write-off. If the customer has no subscription that " +
					"bills the meter now, weir can't carry the usage: bill it by hand instead.")
			} else {
				w.Say("MISSED is 0, which means that weir can't carry any of this forward to a later invoice. Unless a step " +
					"above changes that, look up each invoice (or the customer, if there is none) with weir explain, " +
					"and correct the bill by hand if need be. Then close the difference with weir invoices write-off.")
			}
			if slices.ContainsFunc(lines, func(l LateLine) bool { return l.Refund.Currency != "" }) {
				w.Say("After you have paid a refund, record it with weir invoices write-off --billed-by-hand.")
			}
			w.Say("%s", invoice.SettledByHand)
			return cmp.Or(kit.Findings(len(lines)), absent)
		},
	}
	lineFlags(c, &filter)
	return c
}

func printLate(w kit.Text, lines []LateLine) {
	t := w.Table("CUSTOMER", "METER", "INVOICE", "FROM", "TO", "UNBILLED", "MISSED", "WHY")
	for _, l := range lines {
		var why []string
		if l.Amount.IsNegative() {
			excess := l.Amount.Neg().String() + " billed too much"
			if len(l.Causes) == 1 && l.Causes[0].Code == "unmatched" {
				excess += " if the corrected usage was billed"
			}
			why = append(why, excess)
		}
		for _, c := range l.Causes {
			why = append(why, invoice.CauseText(c))
		}
		if !l.Carried.IsZero() {
			why = append(why, l.Carried.String()+" carried forward")
		}
		if !l.Free.IsZero() {
			why = append(why, l.Free.String()+" free")
		}
		if waived := l.WrittenOff.Sub(l.Free); !waived.IsZero() {
			why = append(why, waived.String()+" written off")
		}
		if l.PolicyNote != "" {
			why = append(why, "not carried: "+plainNote(l.PolicyNote))
		}
		if l.Refund.Currency != "" {
			why = append(why, "refund "+l.Refund.String())
		}
		if l.Settling {
			why = append(why, "nothing to do yet: relays will carry it forward, write it off, or ask you")
		}
		t.Row(customerText(&l.Line), l.Meter, cmp.Or(l.Invoice, "none"), l.Start, l.End,
			l.Amount, l.Missed, strings.Join(why, "; "))
	}
	t.Print()
}

// plainNote returns a stored policy note for a reader who doesn't know what a remainder is.
func plainNote(note string) string {
	return strings.Replace(note, settle.MoreThanARemainder, "relays don't write it off by themselves, because write_off_up_to "+
		"covers only late usage that is from the period's last day, or is at most a tenth of what the invoice line bills", 1)
}

func invoicesCarryCommand() *kit.Command {
	s := &settlement{carry: true, done: "carried forward", lanes: map[string]scope.Config{}}
	c := s.command("carry")
	c.Short = "Bill usage that missed its invoice in the current period"
	c.Long = `Bill usage that missed its invoice in the customer's current period, once, and at that period's
price. This can't be undone. First check that nobody has billed it by hand. If an invoice was
regenerated after usage was carried from it, this takes that usage back.

The command reads each line's invoice and prices again, and shows what the usage would have cost
and what it can cost now. To confirm, run the command that it prints, with your reason.`
	c.PositiveVar(&s.budget.Max, "max-requests", 1000, "maximum number of requests to the provider")
	return c
}

func invoicesWriteOffCommand() *kit.Command {
	s := &settlement{done: "written off"}
	c := s.command("write-off")
	c.Short = "Accept that an invoice differs from the usage"
	c.Long = `Accept a difference that you waive, or have corrected by hand. Nothing is sent. This can't be
undone. Usage that arrives later is listed again. Add --waived or --billed-by-hand, so that weir
knows whether the customer has paid. Otherwise it has to ask you if the usage is corrected later.

The command shows what it would do. To confirm, run the command that it prints, with your reason.`
	c.BoolVar(&s.waived, "waived", false, "the customer doesn't pay for the usage, so a later correction refunds nothing")
	c.BoolVar(&s.byHand, "billed-by-hand", false, "you have billed or refunded the usage, so a later correction is credited")
	return c
}

// settlement is a run of weir invoices carry, or of write-off.
type settlement struct {
	filter store.Filter
	carry  bool
	waived bool
	byHand bool
	done   string // says what becomes of the usage
	budget feeds.Budget
	lanes  map[string]scope.Config // those that are open
}

func (s *settlement) command(verb string) *kit.Command {
	c := &kit.Command{
		Use:     verb,
		Example: "  weir invoices " + verb + " --customer cus_42",
		Confirm: action.Signed,
		On:      kit.FirstDatabase,
		Run:     s.run,
	}
	lineFlags(c, &s.filter)
	return c
}

// run settles the lines that the filter selects.
func (s *settlement) run(ctx context.Context, a *kit.App) error {
	f := s.filter
	act := &a.Action
	if s.waived && s.byHand {
		return action.Inputf("give only one of --waived and --billed-by-hand")
	}
	lines, err := lateUsage(ctx, a.DB, f)
	if err != nil {
		return err
	}
	if err := checkDatabases(ctx, a.DB); err != nil {
		return fmt.Errorf("%s: invoices can't be compared at the moment, so nothing was done: %w", act.Name, err)
	}
	if len(lines) == 0 {
		return errors.New("no invoice line with an unsettled difference matches, so nothing was done: " +
			"weir invoices late lists those that have one")
	}
	var plans []*store.Settlement
	var result action.Changes[store.Decision]
	for _, l := range lines {
		if slices.ContainsFunc(plans, func(p *store.Settlement) bool { return p.Settles(&l.Stored) }) {
			continue
		}
		p, err := s.plan(ctx, a.DB, &l.Stored)
		if err != nil {
			return fmt.Errorf("%s: %w", act.Name, err)
		}
		plans = append(plans, p)
		for _, part := range p.All() {
			result.Changes = append(result.Changes, part.Decision)
		}
	}
	if !slices.ContainsFunc(result.Changes, func(d store.Decision) bool { return d.Refused == "" }) {
		printDecisions(a.Result(result), result.Changes, s.done)
		return errors.New("none of this usage can be carried forward now: the column RESULT says why. " +
			"If that reason is permanent and no other invoice bills the usage, correct the bill by hand. " +
			"Then record that with weir invoices write-off --billed-by-hand, for the same customer and invoice")
	}
	words := action.Selection("unsettled", "invoice lines",
		"lane", f.Lane, "customer", f.Customer, "invoice", f.Invoice, "meter", f.Meter)
	act.Show(words, result.Changes)
	act.Note(s.effect(result.Changes))
	err = act.Commit(ctx, a.DB, words, func(tx pgx.Tx) error {
		for _, p := range plans {
			if err := p.Apply(ctx, tx, act.By); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	result.Outcome = act.Outcome
	w := a.Result(result)
	printDecisions(w, result.Changes, s.done)
	a.Conclude(w, "This usage is %s.", s.done)
	return nil
}

// effect returns the record of the decisions that aren't refused.
func (s *settlement) effect(decisions []store.Decision) action.Effect {
	var parts []unbilled.Part
	var customers []string
	for _, d := range decisions {
		if d.Refused == "" {
			parts = append(parts, unbilled.PartOf(d.Meter, "", d.Amount.String(), 1))
			customers = append(customers, d.Customer)
		}
	}
	slices.Sort(customers)
	effect := unbilled.Effect(s.done, parts)
	effect.Usage += " for " + config.Some(slices.Compact(customers))
	return effect
}

func printDecisions(w kit.Text, decisions []store.Decision, done string) {
	t := w.Table("CUSTOMER", "METER", "INVOICE", "FROM", "TO", "AMOUNT", "RESULT")
	for _, d := range decisions {
		result := strings.TrimSuffix(done+": "+strings.ReplaceAll(d.Intent, "_", " "), ": ")
		if d.Refused != "" {
			result = "left out: " + d.Refused
		}
		if d.Refused == "" && d.OwnCost.Currency+d.NewCost.Currency != "" {
			result += fmt.Sprintf("; cost in its own period: %s; now at most: %s", d.OwnCost, d.NewCost)
		}
		if d.Refused == "" && d.Warning != "" {
			result += "; MAY BILL TOO MUCH: " + d.Warning
		}
		t.Row(d.Customer, d.Meter, cmp.Or(d.Invoice, "none"), d.Start, d.End, d.Amount, result)
	}
	t.Print()
}

// customerText returns a line's customer, with the first alias if the provider's id isn't the only name.
func customerText(l *feeds.Line) string {
	if len(l.Aliases) == 0 {
		return l.Customer
	}
	return l.Customer + " (" + l.Aliases[0] + ")"
}

// LateLine is a line, or usage without one, whose difference waits for a person.
type LateLine struct {
	store.Stored
	Amount decimal.Decimal `json:"amount"` // of usage that isn't billed; negative if too much is
	Missed decimal.Decimal `json:"missed"` // the part of it that the provider has accepted, and that can be carried forward
}

// lateLines returns stored lines with their amounts, by customer.
func lateLines(stored []store.Stored) []LateLine {
	lines := make([]LateLine, len(stored))
	for i, s := range stored {
		lines[i] = LateLine{s, s.Open(), s.Missed()}
	}
	slices.SortFunc(lines, func(a, b LateLine) int {
		return cmp.Or(cmp.Compare(a.Customer, b.Customer), a.Start.Compare(b.Start), cmp.Compare(a.ID, b.ID))
	})
	return lines
}

func checkFilter(f store.Filter) error {
	for _, given := range []string{f.Lane, f.Customer, f.Invoice, f.Meter} {
		if _, err := admin.CheckText(given); given != "" && err != nil {
			return action.Inputf("%w", err)
		}
	}
	return nil
}

// lateUsage returns the unsettled lines that a filter selects.
func lateUsage(ctx context.Context, db *admin.Database, f store.Filter) ([]LateLine, error) {
	if err := checkFilter(f); err != nil {
		return nil, err
	}
	f.Unsettled = true
	stored, err := store.List(ctx, db, f)
	return lateLines(stored), err
}

// plan says how a line is settled. Before it carries usage forward, it asks the provider about the line again.
func (s *settlement) plan(
	ctx context.Context, db *admin.Database, line *store.Stored,
) (plan *store.Settlement, err error) {
	if !s.carry {
		plan = store.PlanWriteOff(line)
		if s.waived {
			plan.Intent = "waived"
		} else if s.byHand {
			plan.Intent = "billed_by_hand"
		}
		return plan, nil
	}
	l, known := s.lanes[line.Lane]
	if !known {
		if l, err = invoiceLane(db, line.Lane); err != nil {
			return nil, err
		}
		s.lanes[line.Lane] = l
	}
	before := s.budget.Used
	plan, err = invoice.PlanCarry(ctx, l, line, &s.budget)
	if err != nil && s.budget.Used >= s.budget.Max {
		err = fmt.Errorf("%w: raise --max-requests, or select fewer lines", err)
	}
	return plan, cmp.Or(err, spend(ctx, db, line.Lane, s.budget.Used-before))
}
