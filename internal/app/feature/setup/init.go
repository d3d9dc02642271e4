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
		Long: `Find your table of usage, its meters and your customers, and set weir up for them. The command
shows its guesses and the settings. It changes nothing until you agree, or add --apply. A flag
replaces each guess. Where the evidence is weak, it asks. With --apply, or without a terminal,
it takes its guess and marks it as unsure.

It tries the settings on the table's last 30 days, and shows what the largest customers would have
been billed. It warns if that is nobody. If you have paying customers but no row leads to a known
tenant, it applies nothing. It samples your tables, and may read the likeliest ones whole, for at
most 5 seconds a query.

It then writes weir.yaml, and runs weir migrate up and weir usage meters. Run it as the role that
owns your tables. Other databases need only that file and weir migrate up.

Running it again changes nothing. To add a meter, edit the file or give --meter, and restart the
relays. Where tables are attached by mark, it goes on attaching until you add --convert.`,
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
		"`what` the meters bill: sum; for levels such as seats max or last; for readings of a size time_weighted")
	c.StringVar(&given.Key, "key", "", "`column` or SQL of the thing whose level a reading gives, such as a volume")
	c.StringVar(&given.ExpireAfter, "expire-after", "", "`duration` for which a reading counts at most, or 0 for no limit")
	c.StringVar(&given.Tenant, "tenant", "", "`column` that leads to a row's tenant, or the tenant's SQL")
	c.StringVar(&given.TenantIn, "tenant-in", "", "`table.column` that --tenant refers to, if no foreign key says so")
	c.StringVar(&given.Customer, "customer", "",
		"`table.column` with the provider's id of each customer; may end in ->>'key'")
	c.StringVar(&given.View, "customers-from", "", "your own `view` with the columns tenant_key and customer")
	c.StringVar(&given.At, "at", "", "`column` or SQL of a row's time")
	c.StringVar(&given.Until, "until", "", "`column` or SQL of a row's end, to bill the hours from --at until then")
	c.StringVar(&given.Rows, "rows", "",
		"`what` the rows are: events, counters, restarting_counters or lifetime_counters")
	c.StringVar(&given.Day, "day", "", "`column` or SQL of the date that a counter's row is for")
	c.StringVar(&given.PeriodStart, "period-start", "", "`column` or SQL of the start of a counter's period")
	c.StringVar(&given.PeriodEnd, "period-end", "", "`column` or SQL of the first moment after that period")
	c.BoolVar(&given.Convert, "convert", false, "write the settings that replace an attachment by mark")
	c.StringVar(&given.TimeZone, "time-zone", "", "`zone` of a date or a timestamp that has none, such as UTC or Asia/Tokyo")
	c.StringVar(&given.Where, "where", "", "count only the rows that meet this `condition`")
	c.StringVar(&given.Final, "final", "", "`condition` that a row meets once it is complete; it is added to --where")
	c.StringVar(&given.Since, "since", "", "also count the existing rows from this `time` on, such as 2026-03-01")
	c.StringVar(&given.WriteOff, "write-off-up-to", "",
		"`quantity` of late usage to write off if no invoice can take it (default: 10 to 100 typical rows, or 1 to 10 levels)")
	c.StringVar(&given.Unprorated, "unprorated", "",
		"`choice` for usage that a change without proration drops: waive, carry or ask (default: waive up to 500 cents)")
	c.StringVar(&given.Uninvoiced, "uninvoiced", "", "the same `choice` for a cancellation without an invoice")
	c.StringVar(&given.Dropped, "dropped", "",
		"`choice` for usage that a new price in classic mode drops, if it would cost more there: waive or ask")
	c.StringVar(&given.Void, "void", "", "the same `choice` for the usage of a void invoice")
	c.StringVar(&given.OldJob, "old-job", "",
		"`yes` if a job reports this usage today, so that weir only counts and compares; otherwise no")
	c.BoolVar(&given.AllowNoBills, "allow-no-bills", false,
		"apply the settings even if no row leads to a known tenant")
	c.BoolVar(&apply, "apply", false, "do it without asking; needs --old-job")
	return c
}

var quantity = regexp.MustCompile(`^(\d+(\.\d+)?)?$`)

func check(a propose.Answers) error {
	expireAfter, noDuration := units.ParseDuration(cmp.Or(a.ExpireAfter, "0"))
	switch {
	case noDuration != nil || expireAfter != 0 && expireAfter < time.Minute:
		return action.Inputf("--expire-after: write a duration of 1m or more, such as 8h, or 0")
	case a.Key+a.ExpireAfter != "" && (a.Aggregate != "time_weighted" || a.Until != ""):
		return action.Inputf("--key and --expire-after are for readings: use --aggregate time_weighted, without --until")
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
		return action.Inputf("--day and --period-start both say what a row is for: keep one of them")
	case a.Day+a.PeriodStart != "" && (a.At+a.Until != "" || cmp.Or(a.Rows, "counters") != "counters"):
		return action.Inputf("--day and --period-start are for --rows counters, which have no --at or --until")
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
		return action.Inputf("if a job reports this usage today, both would bill it: add --old-job yes or --old-job no")
	}
	stripe := s.provider == provider.Stripe.Name
	choose := func(choice *string, change, otherwise string) {
		if *choice == "" && !apply && len(s.settings.Usage.Meters) == 0 && stripe {
			switch ask(ctx, "If you "+change+", do you mean to waive the usage so far?") {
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
		p.Note("weir reports a paid plan without a price for these meters, until the query that says who pays " +
			"marks it as flat: see docs/billing/customers.md.")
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
			w.Say("If a job reports this usage today, write --old-job yes below, or both would bill it.")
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
	times := append([]string{cmp.Or(p.At, "that of the change")}, propose.Flags("until", p.Until, "in", p.TimeZone)...)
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
		return "what the counters of " + a.Table + " gain"
	case a.Until != "" && a.Since != "":
		return "the time that each row of " + a.Table + " runs since " + a.Since
	case a.Until != "":
		return "the time that each row of " + a.Table + " runs"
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
			w.Say("For another table, run weir init with only its --table, since the other guesses depend on it.")
		}
		fmt.Fprintln(w)
	}
}
