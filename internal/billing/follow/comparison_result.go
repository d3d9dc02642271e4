package follow

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// Comparison says how one meter of a followed table compares with what its rows were billed.
type Comparison struct {
	Source   string `json:"source"` // the entry of usage.tables
	Table    string `json:"table"`
	Meter    string `json:"meter"`
	HasUntil bool   `json:"has_until"`
	// Obstacle says why no pass can begin. It is a key of obstacles, or "".
	Obstacle string `json:"obstacle,omitempty"`
	Failure  string `json:"failure,omitempty"` // of the latest pass
	// Overdue means that passes have failed for a day, or that the last result is three days old.
	Overdue    bool       `json:"overdue,omitempty"`
	ComparedAt *time.Time `json:"compared_at"`
	Result     *Result    `json:"result"` // nil if there is none for the present settings
	// Waiting is the number of the meter's changes that wait for a person, whoever has set them aside.
	Waiting int64 `json:"waiting"`
	// WaitingFree is how many of those are of tenants who don't pay, and need nobody.
	WaitingFree int64 `json:"waiting_free,omitempty" db:"-"`
	// TakenBack is what rows were billed a second time in the last week; "" if nothing.
	TakenBack string `json:"taken_back,omitempty"`
	// ChangingRow is the key of an event from before billing began that keeps changing.
	ChangingRow string `json:"changing_row,omitempty"`
}

// Result is what a pass has read and found.
type Result struct {
	From         time.Time  `json:"from"` // earlier rows weren't compared
	Rows         int64      `json:"rows"`
	Total        string     `json:"total"`             // of their values, by today's settings and lookups
	Deleted      string     `json:"deleted,omitempty"` // what stays billed for rows that are gone; "" if nothing
	OverBudget   bool       `json:"over_budget"`
	FailedRows   int64      `json:"failed_rows"`   // the settings' SQL fails for them
	LookedUp     bool       `json:"looked_up"`     // an unchanged row may have another value than it was billed
	SettingsFrom *time.Time `json:"settings_from"` // earlier rows were billed by other settings
	Unpriced     *RowSample `json:"unpriced"`      // rows whose lookup finds nothing
	Stopped      *RowSample `json:"stopped"`       // the newest rows, if they get no quantity any more

	EarlierBills *EarlierBills `json:"earlier_bills,omitempty"`
}

// RowSample is a number of rows, and one of them.
type RowSample struct {
	Rows   int64     `json:"rows"`
	Since  time.Time `json:"since"`
	Key    string    `json:"key"`
	Tenant string    `json:"tenant,omitempty"`
}

const comparisonsSQL = `
SELECT source, mapping ->> 'table', meter, mapping ->> 'kind' = 'span', coalesce(weir.comparison_obstacle(m), ''),
       CASE WHEN same_settings THEN coalesce(failure, '') ELSE '' END,
       (failed_since < now() - interval '24 hours' OR compared_at < now() - interval '72 hours') IS TRUE,
       compared_at,
       CASE WHEN same_settings AND compared_at >= mapped_from THEN result END,
       coalesce(waiting, 0),
       (SELECT coalesce(trim_scale(sum(value))::text, '')
          FROM weir.repeated_usage t
         WHERE (t.source, t.meter) = (m.source, m.meter) AND taken_at > now() - interval '7 days' AND rebilled_at IS NULL),
       coalesce((SELECT key
                   FROM weir.row_notes n
                  WHERE note = 'changed' AND n.meter = m.meter AND starts_with(key, m.source || ':')
                    AND mapping ->> 'kind' = 'sum' AND NOT mapping ? 'since'
                  GROUP BY key
                 HAVING count(*) >= 3 AND max(noted_at) > now() - interval '25 hours'
                  ORDER BY key
                  LIMIT 1), '')
  FROM weir.followed_meters m
  LEFT JOIN weir.comparisons USING (source, meter)
  LEFT JOIN (SELECT source, meter, count(*) AS waiting
               FROM weir.waiting_usage
              WHERE reason <> ALL ($1::text[])
              GROUP BY source, meter) w USING (source, meter),
       coalesce(settings = weir.settings_digest(m), false) same_settings
 ORDER BY source, meter`

// relayReasons are the reasons of weir.waiting_usage that need no person.
var relayReasons = []string{"posted", "pending", "approved", "moving", "late", "locked"}

// ReadComparisons returns the stored results. It reads no table of the application's.
func ReadComparisons(ctx context.Context, db fetch.DB) ([]Comparison, error) {
	all, err := storedComparisons(ctx, db)
	if err != nil || !slices.ContainsFunc(all, func(c Comparison) bool { return c.Waiting > 0 }) {
		return all, err
	}
	backlogs, err := Settings{}.Backlogs(ctx, db)
	for i := range all {
		all[i].countFree(backlogs)
	}
	return all, err
}

// storedComparisons leaves out WaitingFree, which is expensive.
func storedComparisons(ctx context.Context, db fetch.DB) ([]Comparison, error) {
	return fetch.Structs[Comparison](ctx, db, "read weir.comparisons", comparisonsSQL, relayReasons)
}

func (c *Comparison) countFree(backlogs []Backlog) {
	for _, b := range backlogs {
		if b.Source != c.Source || b.AwaitsRepair() || slices.Contains(relayReasons, b.Reason) {
			continue
		}
		for _, w := range b.Waiting {
			if w.Free && w.Meter == c.Meter {
				c.WaitingFree += w.Rows
			}
		}
	}
}

// obstacles explains the results of weir.comparison_obstacle.
var obstacles = map[string]string{
	"counters":    "its rows are counters, which don't show when they rose or by how much",
	"aggregate":   "only sum and count meters, and rows that are billed by their duration, can be compared",
	"no_key":      "the table has no primary key",
	"shared_rows": "the table has a child by inheritance, or has become a partition",
	"unrecorded":  "the table isn't set up until you run weir migrate up",
	"unread_rows": "weir hasn't been able to read some of its rows yet",
	"copy":        "this database is a copy, and weir usage adopt hasn't been run on it",
}

// Compared reports whether the comparison has a result that still holds.
func (c Comparison) Compared() bool { return c.Obstacle == "" && c.Result != nil }

// Differs reports whether the bill is known or likely to differ from the table.
func (c Comparison) Differs() bool { return len(c.differences()) > 0 }

func (c Comparison) differences() (all []string) {
	if owed := c.Waiting - c.WaitingFree; owed > 0 {
		all = append(all, units.Plural(owed, "unbilled change"))
	}
	if c.Compared() && c.Result.Unpriced != nil {
		all = append(all, units.Plural(c.Result.Unpriced.Rows, "row")+" without a price")
	}
	if c.Compared() && c.Result.Stopped != nil {
		all = append(all, units.Plural(c.Result.Stopped.Rows, "new row")+" without a quantity")
	}
	return all
}

// Verdict says in a few words whether the table agrees with its usage.
func (c Comparison) Verdict() string {
	if c.Compared() && c.Result.Deleted != "" {
		return c.agreement() + "; deleted rows stay billed for " + units.Thousands(c.Result.Deleted)
	}
	return c.agreement()
}

func (c Comparison) agreement() string {
	switch {
	case c.Differs():
		return "differs: " + strings.Join(c.differences(), ", ")
	case !c.Compared():
		return "not compared"
	case c.WaitingFree > 0:
		return "agrees, except for " + units.Plural(c.WaitingFree, "change") + " of tenants who don't pay"
	case c.Result.OverBudget || c.Result.FailedRows > 0 || c.Result.LookedUp || c.Result.SettingsFrom != nil:
		return "agrees as far as compared"
	}
	return "agrees"
}

// Omitted says what wasn't compared.
func (c Comparison) Omitted() string {
	if !c.Compared() {
		return "all rows, since " + c.whyNotCompared()
	}
	r := c.Result
	all := []string{"rows from before " + units.Time(r.From)}
	if c.HasUntil {
		all = []string{"the amounts of billed rows that have ended"}
	}
	if r.OverBudget {
		all = append(all, "rows that weir had no time to read within usage.comparison.budget")
	}
	if r.FailedRows > 0 {
		all = append(all, units.Plural(r.FailedRows, "row")+" for which the settings' SQL fails")
	}
	if r.LookedUp && c.HasUntil {
		all = append(all, "rows that stopped matching the table's filter (the setting \"where\") because another table changed")
	} else if r.LookedUp {
		all = append(all, "differences that a changed price or plan could explain")
	}
	if r.SettingsFrom != nil && !c.HasUntil {
		all = append(all, "amounts billed before the settings changed at "+units.Time(*r.SettingsFrom))
	}
	all = append(all, "any rows that were deleted, dismissed or written under weir.moving")
	return strings.Join(all, "; ")
}

// Summary says what was compared, with what result, and what wasn't.
func (c Comparison) Summary() string {
	if !c.Compared() {
		return fmt.Sprintf("%s isn't compared with its recorded usage of %s, because %s", c.Table, c.Meter, c.whyNotCompared())
	}
	return fmt.Sprintf("%s and its recorded usage of %s were compared at %s. Result: %s. Not compared: %s",
		c.Table, c.Meter, units.Time(*c.ComparedAt), c.Verdict(), c.Omitted())
}

func (c Comparison) whyNotCompared() string {
	switch {
	case c.Obstacle != "":
		return obstacles[c.Obstacle]
	case c.Failure != "":
		return "the comparison has failed: " + c.Failure
	}
	return "no comparison has run with these settings"
}

// ComparisonProblems returns what the comparison has found, apart from the usage that it has set aside.
func ComparisonProblems(ctx context.Context, db fetch.DB, config ComparisonConfig) (all []problem.Case, _ error) {
	if !config.Enabled {
		return nil, nil
	}
	comparisons, err := storedComparisons(ctx, db)
	for _, c := range comparisons {
		for _, p := range append(c.findings(), c.shortfalls()...) {
			p.Meter = c.Meter
			all = append(all, p)
		}
	}
	return all, err
}

// findings returns the problems of the table.
func (c Comparison) findings() (all []problem.Case) {
	value := fmt.Sprintf("usage.tables.%s.meters.%s.value", c.Source, c.Meter)
	if c.Result != nil && c.Result.Unpriced != nil {
		rows := c.Result.Unpriced
		p := unpriced.New(
			"add the missing price, or a price of 0 if the rows are free. After the next comparison, `weir queue` asks you "+
				"whether to bill them; `weir usage audit --compare` runs a comparison now",
			"the subquery in %s finds no price or other value for %s of %s, so that usage isn't billed. The first row is "+
				"`%s` of tenant `%s`",
			value, units.Plural(rows.Rows, "row"), c.Table, rows.Key, rows.Tenant)
		p.Since = &rows.Since
		all = append(all, p)
	}
	if c.Result != nil && c.Result.Stopped != nil {
		rows := c.Result.Stopped
		p := stoppedRows.New(
			"if the quantity is in another column or under another JSON key now, correct "+value+" and run `weir migrate up`. "+
				"weir then asks you whether to bill the rows that aren't older than usage.keep. If the rows are meant to "+
				"have no quantity, run `weir usage settle "+
				"--table "+sanitize.Argument(c.Source)+" --why "+stopped+" --dismiss`. If you fix the application instead, "+
				"weir stops reporting this within a day, but these rows bill nothing while they have no quantity",
			"new rows of %s bill nothing for `%s`: the meter's value is NULL or 0 in %s since %s, such as the row `%s`",
			c.Table, c.Meter, units.Plural(rows.Rows, "row"), units.Time(rows.Since), rows.Key)
		p.Since = &rows.Since
		all = append(all, p)
	}
	if c.ChangingRow != "" {
		all = append(all, changing.New(
			"if the rows are running totals, set usage.tables."+c.Source+".rows to counters. If they are events that should "+
				"be billed, give the meter a `since`",
			"rows of %s that are older than the start of billing keep changing, such as `%s`. Those changes aren't billed as "+
				"`%s`",
			c.Table, c.ChangingRow, c.Meter))
	}
	if c.TakenBack != "" {
		all = append(all, takenBack.New(
			"no action is needed if the rows are copies. `weir usage repeats` lists them. If they were new usage after all, "+
				"`weir usage rebill` bills them again",
			"billed rows of %s were inserted again with the same primary key and time, as when they are moved or restored, "+
				"and so were counted twice. In the last week, weir has taken back %s of `%s`, by subtracting the duplicates "+
				"from the usage that it bills",
			c.Table, c.TakenBack, c.Meter))
	}
	return all
}

// shortfalls returns the problem that rows aren't compared although they could be.
func (c Comparison) shortfalls() []problem.Case {
	var why, fix string
	switch {
	case c.Obstacle != "":
		return nil
	case strings.HasSuffix(c.Failure, "BYPASSRLS"):
		why = c.Failure
		fix = "have a superuser run that ALTER ROLE, which exempts the role from all row security policies. Then check with " +
			"`weir usage audit --compare`. If the application uses that role too, make another role the owner of the schema " +
			"weir instead, or set usage.comparison.enabled to false. Usage is billed even without the comparison"
	case c.Failure != "" && c.Failure != interrupted:
		why = c.Failure
		fix = "fix that error, and check with `weir usage audit --compare`"
	case c.Overdue:
		why = "no comparison has finished for over a day"
		fix = "check that a relay is running, and that no session keeps the table locked; `weir usage audit --compare` tries " +
			"again now"
	case c.Result != nil && c.Result.OverBudget:
		why = "the comparison ran out of time after " + units.Plural(c.Result.Rows, "recent row")
		fix = "raise usage.comparison.budget, or add an index on the table's time column (the setting `at`)"
	default:
		return nil
	}
	return []problem.Case{uncompared.New(fix,
		"weir couldn't check all rows of %s against the `%s` billed for them, so a wrong bill could go unnoticed: %s",
		c.Table, c.Meter, why)}
}
