package propose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
)

const (
	maxSurveyed = 150              // tables; the others have the least likely names and columns
	surveyTime  = 20 * time.Second // then the remaining tables count as unread
	maxShown    = 5                // tables
	clearLead   = 3                // points by which a table must lead to be no question
	staleAfter  = 60 * 24 * time.Hour
)

// Candidate is a table that may have the usage.
type Candidate struct {
	Table    string   `json:"table"`
	Rows     int64    `json:"rows"` // an estimate for a large table, or one that can't be read
	Evidence []string `json:"evidence"`

	table  *table
	looks  float64 // points for its names, columns and keys
	points float64 // those, and the points for its rows
}

// Summary returns the evidence in one line.
func (c Candidate) Summary() string { return strings.Join(c.Evidence, "; ") }

func (c *Candidate) add(points float64, evidence string) {
	c.points += points
	c.Evidence = append(c.Evidence, evidence)
}

// findTable chooses the table of usage.
func (p *Proposal) findTable(ctx context.Context, c catalog, customers map[*column]int) error {
	if p.Table != "" {
		if p.table = c.table(p.Table); p.table == nil {
			return fmt.Errorf("there is no table %s: check --table and the database's URL", p.Table)
		}
		p.Table = unquoted(p.table.SQL)
		if p.site.empties(p.table) {
			return fmt.Errorf("%s is an outbox table whose rows weir sends and then deletes, "+
				"so weir can't also count them as usage. To bill them, add an item to the table's entry in the setting "+
				"subscriptions, as %s shows", p.Table, OutboxPage)
		}
		c.survey(ctx, p.table)
		return nil
	}
	ranked := c.rank(ctx, customers, p.site.hasTable)
	ranked = slices.DeleteFunc(ranked, func(c Candidate) bool { return p.site.empties(c.table) })
	if len(ranked) == 0 {
		return errors.New("no table seems to hold usage events: name one with --table, " +
			"or record usage in weir's own table, as docs/billing/recording.md shows")
	}
	p.Candidates = ranked[:min(len(ranked), maxShown)]
	chosen := 0
	if !isClear(ranked, p.site.hasTable(ranked[0].table)) {
		q := Question{About: "table", Text: "Which table has the usage that you bill?"}
		for _, candidate := range p.Candidates {
			q.Options = append(q.Options, option(Answers{Table: candidate.Table}, candidate.Summary()))
		}
		chosen = p.decide(q)
	}
	p.Table = ranked[chosen].Table
	p.table = ranked[chosen].table
	return nil
}

// isClear reports whether the first table needs no question. Rows alone don't settle it, since the right table may be
// empty in a development database.
func isClear(ranked []Candidate, setUp bool) bool {
	best := ranked[0]
	if setUp {
		return len(ranked) == 1 || best.points-ranked[1].points >= clearLead
	}
	for _, other := range ranked[1:] {
		if other.rivals(best) {
			return false
		}
	}
	t := best.table
	named := usageTable.MatchString(t.noun())
	measured := eventTable.MatchString(t.noun()) && len(t.numbers(quantityName)) > 0
	_, purpose := t.otherPurpose()
	return purpose == "" && (named || measured || len(ranked) == 1)
}

// rivals reports whether a table may be the right one, although best has more points.
func (c Candidate) rivals(best Candidate) bool {
	if best.points-c.points < clearLead || c.looks >= best.looks {
		return true
	}
	t := c.table
	if _, purpose := t.otherPurpose(); purpose != "" {
		return false
	}
	if usageTable.MatchString(t.noun()) && (!t.empty() || best.looks-c.looks < clearLead) {
		return true
	}
	if len(t.quantities()) > 0 {
		return c.Rows > best.Rows
	}
	return eventTable.MatchString(t.noun()) && c.Rows > 5*best.Rows // best may only be a job's sums of them
}

// rank returns the tables that may have usage, the likeliest first.
func (c catalog) rank(ctx context.Context, customers map[*column]int, isSetUp func(*table) bool) []Candidate {
	var ranked []Candidate
	for _, t := range c.tables {
		if !t.mayHaveUsage() && !isSetUp(t) {
			continue
		}
		candidate := Candidate{Table: unquoted(t.SQL), table: t}
		candidate.weighSchema()
		if isSetUp(t) {
			candidate.add(100, "is set up already")
		}
		ranked = append(ranked, candidate)
	}
	promise := func(c Candidate) float64 { return c.points + math.Log10(1+c.table.Rows) }
	slices.SortStableFunc(ranked, func(a, b Candidate) int { return cmp.Compare(promise(b), promise(a)) })
	ranked = ranked[:min(len(ranked), maxSurveyed)]

	surveying, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()
	var newest float64
	var inUse bool // a likely table has rows, so being empty speaks against the others
	for _, candidate := range ranked {
		c.survey(surveying, candidate.table)
		if t := candidate.table; candidate.points > 0 {
			newest = max(newest, t.newest())
			inUse = inUse || t.Rows >= enoughRows || t.Rows > 0 && usageTable.MatchString(t.noun())
		}
	}
	for i := range ranked {
		candidate := &ranked[i]
		candidate.weighRoute(c.route(ctx, candidate.table.Columns, customers))
		candidate.looks = candidate.points
		candidate.weighRows(inUse, newest)
	}
	ranked = slices.DeleteFunc(ranked, func(c Candidate) bool { return max(c.looks, c.points) < 1 })
	slices.SortStableFunc(ranked, func(a, b Candidate) int { return cmp.Compare(b.points, a.points) })
	return ranked
}

// mayHaveUsage reports whether a table's rows could be billed at all.
func (t *table) mayHaveUsage() bool {
	if t.hasTenants() {
		return len(t.numbers(usedName)) > 0
	}
	return t.time() != nil || t.keepsTotals() || len(t.quantities()) > 0 && usageTable.MatchString(t.noun())
}

// weighSchema gives points for names, columns and keys.
func (c *Candidate) weighSchema() {
	t := c.table
	switch {
	case usageTable.MatchString(t.noun()):
		c.points += 5
	case t.keepsTotals() && t.inKey(t.periodColumn()) && !strings.Contains(t.noun(), "stats"):
		c.points += 4
	case eventTable.MatchString(t.noun()), t.keepsTotals() && t.measuresUse():
		c.points += 2
	}
	switch {
	case t.runs():
		c.add(4, "has a start and an end")
	case len(t.numbers(quantityName)) > 0:
		c.add(4, "has "+someNames(t.quantities()))
	case len(t.quantities()) > 0:
		c.add(2, "has "+someNames(t.quantities()))
	default:
		c.add(0, "has no quantity")
	}
	if t.find("", chargeName) != nil {
		c.points++
	}
	if t.keepsTotals() { // they may be the sums of another table, which then has the exact times
		c.add(-1, "may hold running totals")
		if t.periodColumn() == nil && t.find("", resetName) == nil { // totals of all time are mostly for display
			c.points -= 2
		}
	}
	if penalty, purpose := t.otherPurpose(); purpose != "" {
		c.add(-penalty, "looks like "+purpose)
	}
}

// otherPurpose returns what a table seems to have other than usage, and how many points speak for that.
func (t *table) otherPurpose() (points float64, purpose string) {
	name := t.noun()
	switch {
	case t.hasReports():
		return 8, "a billing job's reports"
	case frameworkTable.MatchString(name), frameworkSchema.MatchString(t.SQL):
		return 7, "housekeeping"
	case copyTable.MatchString(name):
		return 5, "a copy"
	case settingsTable.MatchString(name) && len(t.numbers(usedName)) > 0: // a quota, and how much of it is used
		return 1, "allowances"
	case settingsTable.MatchString(name):
		return 7, "settings"
	case moneyTable.MatchString(name):
		return 6, "payments or plans"
	}
	return 0, ""
}

// hasReports reports whether a table seems to list what a job has sent to the provider. A column such as reported_at
// isn't enough: jobs also mark the events that they have sent, and note how much of a counter they have sent.
func (t *table) hasReports() bool {
	if reportTable.MatchString(t.noun()) {
		return true
	}
	if t.find("", reportColumn) == nil || t.oftenUpdated() {
		return false
	}
	if t.find("number", reportColumn) != nil {
		return len(t.quantities()) == 0
	}
	return t.periodColumn() != nil && !t.hasEventID()
}

// weighRoute gives points if rows lead to somebody who pays. A detail of another row, such as a run's log line, is
// further from its tenant.
func (c *Candidate) weighRoute(r route) {
	switch {
	case r.customer != nil:
		c.points += 4 - float64(max(len(r.path), 1))
	case c.table.tenantColumn() != nil:
		c.add(1, "has no link to a customer")
	default:
		c.add(-1, "has no link to a customer")
	}
	isDetail := slices.ContainsFunc(c.table.Columns, func(col *column) bool {
		if col.refers == nil || col.Nullable || !eventTable.MatchString(col.refers.table.noun()) {
			return false
		}
		return len(c.table.quantities()) == 0 || col.refers.table.measuresUse()
	})
	if isDetail && !usageTable.MatchString(c.table.noun()) {
		c.points -= 2
	}
}

// weighRows gives points for the rows: 1.5 for each tenfold up to 1,000, and 0.5 for each beyond, since a debug log
// outgrows any table of usage. newest is the latest time in all likely tables.
func (c *Candidate) weighRows(othersInUse bool, newest float64) {
	t := c.table
	c.Rows = int64(t.Rows)
	c.Evidence = slices.Insert(c.Evidence, 0, t.size())
	rows := t.Rows
	if t.keepsTotals() && t.oftenUpdated() { // each update is a use
		rows = max(10*rows, t.Updates)
	}
	digits := math.Log10(1 + rows)
	c.points += min(digits, 3) + digits/2
	if t.empty() && othersInUse {
		c.points -= 6
	}
	if last := t.newest(); last > 0 && newest-last > staleAfter.Seconds() && !t.oftenUpdated() {
		c.add(-6, "seems unused since "+time.Unix(int64(last), 0).UTC().Format("January 2006"))
	}
	quantities := t.quantities()
	if len(quantities) > 0 && !slices.ContainsFunc(quantities, func(c *column) bool { return !c.unused() }) {
		c.add(-3, "its quantities are 0 or NULL")
	}
}

func (t *table) size() string {
	switch {
	case t.unread != nil:
		return "couldn't be read"
	case t.empty():
		return "empty"
	case t.share < 1:
		step := math.Pow10(int(math.Log10(max(t.Rows, 10))) - 1) // keeps two digits
		return "about " + units.Thousands(fmt.Sprintf("%.0f", math.Round(t.Rows/step)*step)) + " rows"
	case t.Rows == 1:
		return "1 row"
	}
	return units.Thousands(fmt.Sprintf("%.0f", t.Rows)) + " rows"
}

// someNames names one or more columns in a few words.
func someNames(columns []*column) string {
	switch len(columns) {
	case 1:
		return columns[0].Name
	case 2:
		return columns[0].Name + " and " + columns[1].Name
	}
	return fmt.Sprintf("%s and %d more", columns[0].Name, len(columns)-1)
}

// noteOldJob warns if the schema suggests a job that the answers don't mention.
func (p *Proposal) noteOldJob(c catalog) {
	var sign string
	if reports := first(c.tables, func(t *table) bool { return t.hasReports() && !t.empty() }); reports != nil {
		sign = unquoted(reports.SQL)
	}
	if mark := p.table.find("", reportColumn); mark != nil && !mark.unused() {
		sign = "The column " + mark.Name
	}
	if sign != "" && p.OldJob != "yes" {
		p.Note("%s suggests that another job reports this usage. If that job still runs, write --old-job yes. "+
			"Otherwise customers would be billed twice.", sign)
	}
}
