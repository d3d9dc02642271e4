package usage

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/billing/follow"
)

func auditCommand() *kit.Command {
	c := &kit.Command{
		Use:   "audit",
		Short: "Compare your tables, the usage, the windows and the items, for each meter",
		Long: `Show how each table of usage.tables last compared with the usage recorded for it, and what was
left out. Then compare four totals for each meter: the counted rows of weir.usage and of attached
tables, the windows that they were added to, the items made from those windows, and the items that
the provider has accepted. The audit reads all raw usage. Without --compare it writes nothing.

The exit code is 3 if a table differs from its usage, or if rows are missing from the windows or
were counted twice. To compare with the provider's own sums, run weir reconcile.`,
	}
	compare := c.Bool("compare", false, "compare the tables now, as a relay does: take back usage that was billed "+
		"twice, and list other differences as unbilled usage")
	c.Run = func(ctx context.Context, a *kit.App) error {
		if *compare {
			comparer := follow.Comparer{DB: a.DB.Pool, Config: a.DB.Settings.Usage.Comparison}
			if err := comparer.All(ctx); err != nil {
				return err
			}
		}
		return audit(ctx, a)
	}
	return c
}

// doubtedAudit is an audit, with those of its accepted items that a failover has left in doubt.
type doubtedAudit struct {
	report.Audit
	InDoubt int64 `json:"in_doubt,omitempty"`
	// Tables has the followed tables that feed the meter.
	Tables []follow.Comparison `json:"tables,omitempty"`
	first  int64
}

func audit(ctx context.Context, a *kit.App) error {
	audits, err := report.ReadAudit(ctx, a.DB)
	if err != nil {
		return err
	}
	doubts, err := report.ReadDoubts(ctx, a.DB)
	if err != nil {
		return err
	}
	tables, err := follow.ReadComparisons(ctx, a.DB)
	if err != nil && (len(a.DB.Settings.Usage.Tables) > 0 || !pgerr.Missing(err)) { // other roles need not read them
		return err
	}
	var all []doubtedAudit
	drifts := 0
	for _, m := range audits {
		with := doubtedAudit{Audit: m}
		for _, d := range doubts {
			if d.Source == m.Source && d.Meter == m.Meter {
				with.InDoubt = d.Items
				with.first = d.First
			}
		}
		all = append(all, with)
		if m.Drift() {
			drifts++
		}
	}
	for _, table := range tables {
		all = withTable(all, table)
		if table.Differs() {
			drifts++
		}
	}
	var faults follow.Faults
	if len(tables) > 0 {
		faults, err = follow.ReadFaults(ctx, a.DB)
		if err != nil {
			return err
		}
	}
	w := a.Result(all)
	printComparisons(w, tables, a.DB.Settings.Usage.Comparison)
	for _, p := range faults.Problems { // no comparison can see the rows that get past the triggers
		w.Say("NOT COMPARED: %s. weir doctor says what to do.\n", p.Text)
		drifts++
	}
	t := w.Table("SOURCE", "METER", "ROWS", "TOTAL", "EMITTED", "IN ITEMS", "ACCEPTED", "HELD", "ROWS AND WINDOWS")
	for _, m := range all {
		t.Row(m.Source, m.Meter, m.Rows, m.Total, m.Emitted, m.ItemsValue, m.AcceptedValue, m.Held, m.verdict())
	}
	t.PrintOr("No usage is counted yet.")
	return kit.Findings(drifts)
}

func (a doubtedAudit) verdict() string {
	verdict := "agrees"
	switch {
	case a.Misweighed > 0:
		verdict = fmt.Sprintf("DRIFT: the counted totals of %d series differ from their levels × time; see Audit in "+
			"docs/billing/levels.md", a.Misweighed)
	case a.Removed() > 0:
		verdict = fmt.Sprintf("%d counted rows are no longer in the table", a.Removed())
	case a.Drift():
		verdict = fmt.Sprintf("DRIFT: the table has %d rows with a total of %s, but weir has counted %d rows with a "+
			"total of %s", a.Rows, a.Value, a.Counted, a.CountedValue)
	}
	if a.InDoubt > 0 {
		verdict += fmt.Sprintf("; but after a failover, the destination may have ignored %s as a repeat, from item %d "+
			"on (weir list --in-doubt)",
			units.Plural(a.InDoubt, "accepted item"), a.first)
	}
	return verdict
}

// withTable adds a table to the audit of its meter, which it begins if the meter has no usage yet.
func withTable(all []doubtedAudit, table follow.Comparison) []doubtedAudit {
	i := slices.IndexFunc(all, func(a doubtedAudit) bool { return a.Source == store.Own && a.Meter == table.Meter })
	if i < 0 {
		i = len(all)
		all = append(all, doubtedAudit{
			Source: store.Own, Meter: table.Meter,
			Value: "0", CountedValue: "0", Total: "0", Emitted: "0", Corrected: "0", ItemsValue: "0", AcceptedValue: "0"})
	}
	all[i].Tables = append(all[i].Tables, table)
	return all
}

func printComparisons(w kit.Text, tables []follow.Comparison, config follow.ComparisonConfig) {
	if len(tables) == 0 {
		return
	}
	t := w.Table("TABLE", "METER", "COMPARED AT", "ROWS", "TOTAL", "TABLE AND USAGE")
	for _, c := range tables {
		switch {
		case !c.Compared():
			t.Row(c.Table, c.Meter, "-", "-", "-", c.Verdict())
		case c.HasUntil: // levels don't add up
			t.Row(c.Table, c.Meter, *c.ComparedAt, c.Result.Rows, "-", c.Verdict())
		default:
			t.Row(c.Table, c.Meter, *c.ComparedAt, c.Result.Rows, c.Result.Total, c.Verdict())
		}
	}
	t.Print()
	w.Say("Not compared:")
	for _, c := range tables {
		w.Say("  %s, %s: %s.", c.Table, c.Meter, c.Omitted())
	}
	for _, c := range tables {
		if p, found := c.StaysBilled(); found {
			w.Say("%s: %s.", strings.ReplaceAll(p.Text, "`", ""), p.Fix)
		}
		if c.Compared() && c.Result.Deleted != "" {
			w.Say("Deleting a row refunds nothing. If the deleted rows of %s were duplicates, see Corrections in docs/billing/usage.md.", c.Table)
		}
		if c.TakenBack != "" {
			w.Say("In the last week, %s of %s were billed twice, and weir took the second charge back. To list the "+
				"rows, run weir usage repeats --table %s", c.TakenBack, c.Meter, c.Source)
		}
	}
	if !config.Enabled {
		w.Say("Relays compare no table, since usage.comparison.enabled is false. To compare them once, add --compare.")
	}
	if slices.ContainsFunc(tables, follow.Comparison.Differs) {
		w.Say("weir doctor says what to do about the differences.")
	}
	w.Say("")
}
