package setup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/propose"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/provider"
)

func initCommand() *kit.Command {
	var given propose.Answers
	var meters []string
	var apply bool
	c := &kit.Command{
		Use:   "init",
		Short: "Set weir up for the tables that your application has",
		Long: `Set weir up to bill usage that your application already writes to a table. weir init guesses which
table that is, what to bill (the meters), and who pays for each row. It shows its guesses and the
settings, and changes nothing until you agree, or add --apply. You can override each guess with a
flag. If weir isn't sure of a guess, it asks you. With --apply, or without a terminal, it marks that
guess as unsure instead.

weir tries the settings on the table's last 30 days, and shows what the largest customers would have
been billed. It warns if nobody would have been billed. If you have paying customers, but no row
belongs to a known tenant (one of your accounts), it applies nothing. To make its guesses, weir samples
your tables, and may read the likeliest ones in full. No query runs for more than 5 seconds.

Once you agree, the command writes weir.yaml, and runs weir migrate up and weir usage meters. Run it
as the role that owns your tables. To set up another database, such as production, copy weir.yaml
and run weir migrate up there.

Running the command again changes nothing. To add a meter, edit weir.yaml or give --meter, and
restart the relays. To convert a table that is attached by a mark (an extra column by which weir
finds new rows), add --convert.`,
		Example: `  weir init
  weir init --table requests --meter 'tokens=input_tokens + output_tokens' --old-job no --apply`,
		On: kit.NoDatabase,
		Check: func(*kit.App) error {
			for _, m := range meters {
				name, sql, _ := strings.Cut(m, "=")
				given.Meters = append(given.Meters, propose.Meter{Name: name, Value: cmp.Or(sql, name)})
			}
			if given.Key+given.ExpireAfter != "" {
				given.Aggregate = cmp.Or(given.Aggregate, "time_weighted")
			}
			return check(given)
		},
		Run: func(ctx context.Context, a *kit.App) error { return run(ctx, a, given, apply) },
	}
	c.StringVar(&given.Table, "table", "", "`table` that has the usage")
	c.StringVar(&given.Source, "name", "", "`name` of the entry in usage.tables (default: the table's)")
	c.StringArrayVar(&meters, "meter", nil,
		"`name=SQL` of a meter and its value, or a column's name for both; repeatable")
	c.StringVar(&given.Aggregate, "aggregate", "",
		"`aggregate` that the meters bill: sum; max or last for levels such as seats; time_weighted for sizes over time")
	c.StringVar(&given.Key, "key", "", "with time_weighted: `column` or SQL that identifies what a row measures, "+
		"such as a disk's id")
	c.StringVar(&given.ExpireAfter, "expire-after", "", "with time_weighted: "+
		"longest `duration` for which one row's value is billed, or 0 for no limit")
	c.StringVar(&given.Tenant, "tenant", "", "`column` or SQL that says which of your accounts (tenants) a row belongs to")
	c.StringVar(&given.TenantIn, "tenant-in", "", "`table.column` that --tenant refers to, if no foreign key says so")
	c.StringVar(&given.Customer, "customer", "",
		"`table.column` with each customer's id at the billing provider, such as cus_Q1; for JSON, add ->>'key'")
	c.StringVar(&given.View, "customers-from", "", "your own `view` with the columns tenant_key and customer")
	c.StringVar(&given.At, "at", "", "`column` or SQL of a row's time")
	c.StringVar(&given.Until, "until", "", "`column` or SQL of a row's end, to bill the hours from --at until then")
	c.StringVar(&given.Rows, "rows", "",
		"`what` the rows are: events, counters, restarting_counters or lifetime_counters")
	c.StringVar(&given.Day, "day", "", "`column` or SQL of the date that a counter's row is for")
	c.StringVar(&given.PeriodStart, "period-start", "", "`column` or SQL of the start of a counter's period")
	c.StringVar(&given.PeriodEnd, "period-end", "", "`column` or SQL of the first moment after that period")
	c.BoolVar(&given.Convert, "convert", false, "convert a table that is attached by a mark into an entry of usage.tables")
	c.StringVar(&given.TimeZone, "time-zone", "", "time `zone` of the table's dates and timestamps without a zone, "+
		"such as UTC or Asia/Tokyo")
	c.StringVar(&given.Where, "where", "", "count only the rows that meet this `condition`")
	c.StringVar(&given.Final, "final", "", "`condition` that a row meets once it is complete; it is added to --where")
	c.StringVar(&given.Since, "since", "", "also count the existing rows from this `time` on, such as 2026-03-01")
	c.StringVar(&given.WriteOff, "write-off-up-to", "",
		"largest `quantity` of late usage to write off if no invoice can bill it (default: the usage of 10 to 100 "+
			"typical rows, or of 1 to 10 for levels such as seats)")
	c.StringVar(&given.Unprorated, "unprorated", "",
		"`choice` for usage that Stripe drops when a price changes without proration: waive, carry or ask (default: "+
			"waive up to 500 cents)")
	c.StringVar(&given.Uninvoiced, "uninvoiced", "", "`choice` for usage of a subscription that is cancelled without a "+
		"last invoice: waive, carry or ask")
	c.StringVar(&given.Dropped, "dropped", "",
		"`choice` for usage that Stripe drops at a change to a higher price in classic billing mode: waive or ask")
	c.StringVar(&given.Void, "void", "", "`choice` for the usage of a void invoice: waive or ask")
	c.StringVar(&given.OldJob, "old-job", "",
		"`yes` if another job sends this usage to the provider today: weir then counts it, but sends nothing; otherwise no")
	c.BoolVar(&given.AllowNoBills, "allow-no-bills", false,
		"apply the settings even if no row belongs to a known tenant")
	c.BoolVar(&apply, "apply", false, "apply the settings without asking; needs --old-job")
	return c
}

var quantity = regexp.MustCompile(`^(\d+(\.\d+)?)?$`)

func check(a propose.Answers) error {
	expireAfter, noDuration := units.ParseDuration(cmp.Or(a.ExpireAfter, "0"))
	switch {
	case noDuration != nil || expireAfter != 0 && expireAfter < time.Minute:
		return action.Inputf("--expire-after: write a duration of 1m or more, such as 8h, or 0")
	case a.Key+a.ExpireAfter != "" && (a.Aggregate != "time_weighted" || a.Until != ""):
		return action.Inputf("--key and --expire-after need --aggregate time_weighted, and can't be used with --until")
	case !settle.Choice(a.Unprorated).Suits(settle.Unprorated), !settle.Choice(a.Uninvoiced).Suits(settle.Uninvoiced):
		return action.Inputf("--unprorated and --uninvoiced: write %s", settle.ChoicesFor(settle.Unprorated))
	case !settle.Choice(a.Dropped).Suits(settle.Dropped), !settle.Choice(a.Void).Suits(settle.Voided):
		return action.Inputf("--dropped and --void: write %s", settle.ChoicesFor(settle.Dropped))
	case !slices.Contains([]string{"", "yes", "no"}, a.OldJob):
		return action.Inputf("--old-job: write yes or no")
	case !slices.Contains([]string{"", "sum", "max", "last", "time_weighted"}, a.Aggregate):
		return action.Inputf("--aggregate: write sum, max, last or time_weighted")
	case !slices.Contains([]string{"", "events", "counters", "restarting_counters", "lifetime_counters"}, a.Rows):
		return action.Inputf("--rows: write events, counters, restarting_counters or lifetime_counters")
	case (a.PeriodStart == "") != (a.PeriodEnd == ""):
		return action.Inputf("a period needs both --period-start and --period-end")
	case a.Day != "" && a.PeriodStart != "":
		return action.Inputf("--day and --period-start both say which period a row covers: keep one of them")
	case a.Day+a.PeriodStart != "" && (a.At+a.Until != "" || cmp.Or(a.Rows, "counters") != "counters"):
		return action.Inputf("--day and --period-start need --rows counters, and can't be used with --at or --until")
	case !quantity.MatchString(a.WriteOff):
		return action.Inputf("--write-off-up-to: write a quantity, such as 1000")
	case a.View != "" && a.Customer != "":
		return action.Inputf("--customer and --customers-from both say who pays: keep one of them")
	}
	return nil
}

func run(ctx context.Context, a *kit.App, given propose.Answers, apply bool) error {
	s, err := inspect(ctx, a)
	if err != nil {
		return err
	}
	if len(s.Attached)+len(s.settings.Usage.Tables) > 0 && s.configured() && given.Open() {
		return s.stay(ctx, given.OldJob, apply)
	}
	person := newTerminal(a)
	ask := person.yesOrNo
	if !apply {
		s.ask = func(q propose.Question) (int, bool) { return person.choose(ctx, q) }
	}
	if given.OldJob == "" {
		given.OldJob = ask(ctx, "Does a job report your usage to "+s.provider+" today?")
	}
	if given.OldJob == "" && apply {
		return action.Inputf("weir must know whether another job reports this usage today, " +
			"or customers could be billed twice: add --old-job yes or --old-job no")
	}
	stripe := s.provider == provider.Stripe.Name
	choose := func(choice *string, change, otherwise string) {
		if *choice == "" && !apply && len(s.settings.Usage.Meters) == 0 && stripe {
			switch ask(ctx, "If you "+change+", Stripe leaves some usage unbilled. Do you mean to waive that usage?") {
			case "yes":
				*choice = "waive"
			case "no":
				*choice = otherwise
			}
		}
	}
	choose(&given.Unprorated, "change a price without proration", "carry")
	choose(&given.Uninvoiced, "cancel a subscription without an invoice", "carry")
	choose(&given.Dropped, "move a subscription in classic billing mode to a higher price", "waive up to 0")
	choose(&given.Void, "void an invoice", "ask")
	p, err := s.plan(ctx, given)
	if err != nil {
		return err
	}
	if apply && p.GuessesZone() {
		return propose.ErrZoneUnknown
	}
	if p.CustomersView() != "" && (apply || ask(ctx, "Is this usage free in any paid plan?") != "no") {
		p.Note("If a paid plan has no price for these meters, weir warns that its usage isn't billed. " +
			"To mark that usage as free, see docs/billing/customers.md.")
	}
	w := a.Stdout
	if a.JSON {
		w = kit.Text{Writer: io.Discard}
		defer a.Result(p)
	}
	s.show(w, p)
	if s.billsNobody(p) && !given.AllowNoBills {
		return refuse(w, p, apply, a.Globals())
	}
	if !apply && (p.OldJob == "" || ask(ctx, "Apply this?") != "yes") {
		if p.OldJob == "" {
			w.Say("If another job reports this usage today, write --old-job yes in the command below. " +
				"Otherwise customers would be billed twice.")
		}
		command := p.Command()
		if given.AllowNoBills {
			command += " --allow-no-bills"
		}
		w.Say("Nothing was changed. Correct any wrong guess in this command, and run it:\n  %s", command+a.Globals())
		return nil
	}
	return s.apply(ctx, w, p)
}

// show prints a proposal. The guesses and their trial come last, where they stay on the screen.
func (s *site) show(w kit.Text, p *propose.Proposal) {
	if p.Settings != s.text {
		fmt.Fprintf(w, "# %s:\n%s\n", s.file, s.settings.Redact(p.Settings))
	}
	conditions := propose.Flags("where", p.Where, "once", p.Final)
	t := w.Table()
	t.Row("Usage", strings.Join(append([]string{describeRows(p.Answers)}, conditions...), " "))
	for _, m := range p.Meters {
		t.Row("Meter", fmt.Sprintf("%s = %s(%s)", m.Name, p.AggregateOf(m), m.Value))
	}
	times := append([]string{cmp.Or(p.At, "when the counter changes")}, propose.Flags("until", p.Until, "in", p.TimeZone)...)
	if p.Day != "" {
		times[0] += ", within the day " + p.Day
	}
	if p.PeriodStart != "" {
		times[0] += ", within the period from " + p.PeriodStart + " to " + p.PeriodEnd
	}
	t.Row("Time", strings.Join(times, " "))
	if p.Key != "" {
		t.Row("Level of", p.Key)
	}
	t.Row("Tenant", strings.Join(append([]string{p.TenantSQL}, propose.Flags("in", p.TenantKey)...), " "))
	t.Row("Customer", cmp.Or(p.Customer, p.View))
	for _, note := range p.Notes {
		t.Row("Note", note)
	}
	t.PrintBetween("", "\n")
	showAlternatives(w, p)
	showTrial(w, p)
}

// describeRows says what of the table is billed.
func describeRows(a propose.Answers) string {
	switch {
	case a.At == "":
		return "each increase of the counters in " + a.Table
	case a.Until != "" && a.Since != "":
		return "the time from start to end of each row of " + a.Table + " since " + a.Since
	case a.Until != "":
		return "the time from start to end of each row of " + a.Table
	case a.Since != "":
		return "each row of " + a.Table + " since " + a.Since
	}
	return "each new row of " + a.Table
}

// showAlternatives prints the next best tables, and the questions that nobody has answered.
func showAlternatives(w kit.Text, p *propose.Proposal) {
	listed := slices.ContainsFunc(p.Unsure, func(q propose.Question) bool { return q.About == "table" })
	if len(p.Candidates) > 1 && !listed {
		t := w.Table()
		for _, c := range p.Candidates {
			t.Row("  "+c.Table, c.Summary())
		}
		t.PrintBetween("The likeliest tables. For another one, run weir init --table NAME.\n", "\n")
	}
	for _, q := range p.Unsure {
		w.Say("Unsure: %s", q.Text)
		label := "guess"
		for _, o := range q.Options {
			w.Say("  %s  %s  (%s)", label, o.Flags, o.Text)
			label = "   or"
		}
		if q.About == "table" {
			w.Say("To choose another table, run weir init --table NAME without other flags, " +
				"since the other guesses depend on the table.")
		}
		fmt.Fprintln(w)
	}
}
