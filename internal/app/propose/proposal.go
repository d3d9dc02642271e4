// Package propose guesses from an application's tables what is to be billed to whom, and writes the settings for that.
// It goes by names, foreign keys and a sample of the rows. weir init shows its proposal.
package propose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/follow"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/core/action"
)

// Answers are the flags of weir init. A proposal fills in those that are empty.
type Answers struct {
	Table      string  `json:"table"`
	Source     string  `json:"name,omitempty"`
	Meters     []Meter `json:"meters"`
	Aggregate  string  `json:"aggregate,omitempty"`
	Tenant     string  `json:"tenant"`
	Customer   string  `json:"customer,omitempty"`
	View       string  `json:"customers_from,omitempty"`
	At         string  `json:"at"`
	Until      string  `json:"until,omitempty"`
	Rows       string  `json:"rows,omitempty"`
	TimeZone   string  `json:"time_zone,omitempty"`
	Where      string  `json:"where,omitempty"`
	Final      string  `json:"final,omitempty"`
	Since      string  `json:"since,omitempty"`
	WriteOff   string  `json:"write_off_up_to,omitempty"`
	Unprorated string  `json:"unprorated,omitempty"`
	Uninvoiced string  `json:"uninvoiced,omitempty"`
	OldJob     string  `json:"old_job"`

	Convert bool `json:"-"`
	ByMark  bool `json:"-"` // the installation attaches its tables, as release 0.4.0 did
}

// Proposal is what weir init would do, or has done.
type Proposal struct {
	Answers
	Notes    []string `json:"notes"` // what a person should check
	Settings string   `json:"settings"`
	SQL      string   `json:"sql"`
	Applied  bool     `json:"applied"`

	TableSQL  string       `json:"-"`
	TenantSQL string       `json:"-"`
	Entry     string       `json:"-"` // the name of Followed in usage.tables
	Followed  follow.Table `json:"-"`

	catalog catalog
	table   *table
	viewSQL string // the query that says who pays; "" if it isn't needed
}

// OwnView is the view of customers that weir init creates beside an attachment by mark.
const OwnView = "public.weir_customers"

const forLevels = "To bill how many seats or files there are, record each new number: see docs/guide/3-recording.md"

// Note adds something that a person should check.
func (p *Proposal) Note(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

// New completes the answers. existing are the provider's meters.
func New(ctx context.Context, db fetch.DB, given Answers, existing []string) (*Proposal, error) {
	c, err := readCatalog(ctx, db)
	if err != nil {
		return nil, err
	}
	p := &Proposal{Answers: given, catalog: c}
	if p.View != "" {
		if !strings.Contains(p.View, ".") {
			p.View = "public." + p.View
		}
		const sql = "SELECT concat(tenant_key, customer) FROM %s LIMIT 0"
		if _, err := fetch.Values[string](ctx, db, "--customers-from", fmt.Sprintf(sql, p.View)); err != nil {
			return nil, errors.New(err.Error()) // its SQLSTATE would be explained as a fault of weir's schema
		}
	}
	customers := c.customerColumns(ctx)
	if p.Customer != "" {
		named := c.customerColumn(p.Customer)
		if named == nil {
			return nil, action.Inputf("--customer names no text: write TABLE.COLUMN, or TABLE.COLUMN->>'KEY' for JSON")
		}
		customers = map[*column]int{named: 100}
	}
	if err := p.findTable(ctx, c, customers); err != nil {
		return nil, err
	}
	p.TableSQL = p.table.SQL
	p.findShape()
	return p, errors.Join(p.findTenant(ctx, c, customers), p.findMeters(ctx, c, existing), p.findTime(c))
}

func (p *Proposal) findTable(ctx context.Context, c catalog, customers map[*column]int) error {
	if p.Table != "" {
		if p.table = c.table(p.Table); p.table == nil {
			return fmt.Errorf("there is no table %s: check --table and the database's URL", p.Table)
		}
		p.Table = unquoted(p.table.SQL)
		return nil
	}
	var likely []string
	scores := map[string]float64{}
	for _, t := range c.tables {
		if t.usageScore(route{}) >= 1 {
			likely = append(likely, unquoted(t.SQL))
			scores[unquoted(t.SQL)] = t.usageScore(c.route(ctx, t.Columns, customers))
		}
	}
	if len(likely) == 0 {
		return errors.New("no table seems to have a row for each use: name one with --table, " +
			"or record usage in weir's own table, as docs/guide/3-recording.md shows")
	}
	slices.SortStableFunc(likely, func(a, b string) int { return cmp.Compare(scores[b], scores[a]) })
	p.Table = likely[0]
	p.table = c.table(p.Table)
	if len(likely) > 1 {
		p.Note("Usage may also be in %s: choose with --table.", strings.Join(likely[1:min(len(likely), 5)], ", "))
	}
	return nil
}

func (p *Proposal) findTenant(ctx context.Context, c catalog, customers map[*column]int) error {
	from := p.table.Columns
	named := p.table.column(p.Tenant)
	if named != nil {
		from = []*column{named}
	}
	r := c.route(ctx, from, customers)
	// A tenant that no foreign key explains is taken to be the key of the customers' table.
	explained := r.customer != nil && (p.Tenant == "" || named != nil)
	if !explained && p.Tenant != "" && p.Customer != "" {
		for customer := range customers {
			if key := customer.table.key(); key != nil {
				p.viewSQL = route{path: []*column{{refers: key}}, customer: customer}.viewSQL()
			}
		}
	}
	switch {
	case p.View != "" && p.Tenant == "":
		return action.Inputf("--customers-from needs --tenant: the SQL that gives a row's tenant_key in that view")
	case p.View != "" || p.viewSQL != "":
		p.TenantSQL = p.Tenant
	case !explained:
		return fmt.Errorf("no column says who pays for a row of %s: name its tenant with --tenant COLUMN, and "+
			"the provider's id of that tenant with --customer TABLE.COLUMN. Or give --customers-from "+
			"a view with the columns tenant_key and customer", p.Table)
	default:
		start := append(slices.Clip(r.path), r.customer)[0]
		p.Tenant = start.Name
		p.Customer = r.flag()
		p.TenantSQL = r.tenantSQL()
		if len(r.path) > 0 {
			p.viewSQL = r.viewSQL()
		}
		delete(customers, r.customer)
		if other := c.route(ctx, from, customers); other.customer != nil {
			p.Note("The customer may also be in %s: choose with --customer.", other.flag())
		}
		if start.Nullable && p.Where == "" {
			p.Note("weir reports a new row whose %s is NULL. If such rows are free, add --where %s.",
				start.Name, sanitize.Argument(start.SQL+" IS NOT NULL"))
		}
	}
	return nil
}

// findShape guesses whether the rows are counters, or have a start and an end.
func (p *Proposal) findShape() {
	t := p.table
	open := !p.ByMark && p.Rows+p.At+p.Until+p.Since+p.Aggregate == ""
	start := t.find("timestamp", startName)
	end := t.find("timestamp", endName)
	switch {
	case t.keepsTotals() && open:
		p.Rows = "counters"
	case t.keepsTotals() && p.Rows == "":
		p.Note("%s seems to keep running totals. If so, write --rows counters instead of --at.", p.Table)
	case start == nil || end == nil || p.Until != "":
	case open && len(p.Meters)+len(t.quantities()) == 0 && !eventTable.MatchString(t.noun()):
		p.Until = end.Name
	default:
		p.Note("A row is billed in one period. To divide its hours at a renewal, write --until %s --meter hours=1.",
			end.Name)
	}
	if p.Until == "" {
		return
	}
	if start = cmp.Or(start, t.find("timestamp", creationTime)); start != nil {
		p.At = cmp.Or(p.At, start.Name)
	}
	if len(p.Meters) == 0 {
		p.Meters = []Meter{{Name: singular(t.noun()) + "_hours", Value: "1"}}
	}
}

func (p *Proposal) findMeters(ctx context.Context, c catalog, existing []string) error {
	if billable := p.table.find("boolean", billableName); billable != nil {
		p.Where = cmp.Or(p.Where, billable.SQL)
	}
	if outcome := p.table.find("", outcomeName); outcome != nil && p.Where == "" {
		p.Note("Rows count whatever their %s is. To leave some out, use --where.", outcome.Name)
	}
	for i, m := range p.Meters {
		if col := p.table.column(m.Value); col != nil {
			p.Meters[i].Value = col.SQL
		}
		if aggregate := p.AggregateOf(m); aggregate != "sum" && p.Until == "" && m.Value == "1" {
			return action.Inputf("the %s of rows with the value 1 is always 1. %s", aggregate, forLevels)
		}
	}
	if len(p.Meters) > 0 {
		return nil
	}
	var kind *column
	p.Meters, kind = c.meters(ctx, p.table, existing)
	if len(p.Meters) == 0 {
		return fmt.Errorf(`the column %s says what a row measures: give each meter as `+
			`--meter "NAME=CASE %s WHEN 'KIND' THEN %s END"`, kind.Name, kind.SQL, p.table.quantities()[0].SQL)
	}
	slices.SortFunc(p.Meters, func(a, b Meter) int { return cmp.Compare(a.Name, b.Name) })
	if kind != nil {
		p.Note("Rows with any other %s aren't billed until you add a meter for them.", kind.Name)
	}
	var unused []string
	for _, col := range p.table.numbers(anyName) {
		used := slices.ContainsFunc(p.Meters, func(m Meter) bool { return strings.Contains(m.Value, col.SQL) })
		if !used && !outcomeName.MatchString(words(col.Name)) {
			unused = append(unused, col.Name)
		}
	}
	if len(unused) > 0 {
		p.Note("No meter bills %s. To choose the meters, give --meter for each.", strings.Join(unused, ", "))
	}
	return nil
}

func (p *Proposal) findTime(c catalog) error {
	at := p.table.column(p.At)
	if p.At == "" && !strings.HasSuffix(p.Rows, "counters") {
		if at = p.table.time(); at == nil {
			return fmt.Errorf("no column of %s says when a row was used: give its SQL with --at. %s", p.Table, forLevels)
		}
		p.At = at.Name
	}
	if at != nil && at.Nullable && endName.MatchString(words(at.Name)) {
		final := at.SQL + " IS NOT NULL"
		if outcomeName.MatchString(strings.ToLower(p.Where)) { // a job that has failed may be tried again
			final += " AND (" + p.Where + ")"
		}
		p.Final = cmp.Or(p.Final, final)
	}
	zoneless := at != nil && at.Kind == "timestamp"
	// Rails and Prisma write timestamps in UTC, whatever the server's zone is.
	if zoneless && cmp.Or(c.table("ar_internal_metadata"), c.table("_prisma_migrations")) != nil {
		p.TimeZone = cmp.Or(p.TimeZone, "UTC")
	}
	if zoneless && p.TimeZone == "" {
		p.Note("%s has no zone, and is read as UTC. --time-zone names another.", at.Name)
	}
	return nil
}

// Flags returns those of the pairs of a flag and its value that have a value.
func Flags(pairs ...string) (args []string) {
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			args = append(args, pair...)
		}
	}
	return args
}

// RowFlags returns the flags that weir init shares with weir usage attach.
func (a Answers) RowFlags() (args []string) {
	args = Flags("--name", a.Source)
	for _, m := range a.Meters {
		args = append(args, "--meter", strings.TrimSuffix(m.Name+"="+m.Value, "="+m.Name))
	}
	return append(args, Flags("--where", a.Where, "--final", a.Final, "--time-zone", a.TimeZone, "--since", a.Since)...)
}

// pairs returns each answer as it stands on a command line.
func (a Answers) pairs() (pairs []string) {
	args := slices.Concat(
		Flags("--table", a.Table, "--tenant", a.Tenant, "--customer", a.Customer, "--customers-from", a.View),
		Flags("--at", a.At, "--until", a.Until, "--rows", a.Rows), a.RowFlags(),
		Flags("--unprorated", a.Unprorated, "--uninvoiced", a.Uninvoiced),
		Flags("--aggregate", a.Aggregate, "--write-off-up-to", a.WriteOff, "--old-job", a.OldJob))
	for pair := range slices.Chunk(args, 2) {
		pairs = append(pairs, pair[0]+" "+sanitize.Argument(sanitize.Line(strings.ReplaceAll(pair[1], "\n", " "))))
	}
	return pairs
}

// Open reports whether the answers leave everything about the tables to a guess.
func (a Answers) Open() bool {
	a.OldJob = ""
	return len(a.pairs()) == 0 && !a.Convert
}

// Command returns the command line that gives all the answers.
func (a Answers) Command() string {
	a.OldJob = cmp.Or(a.OldJob, "no")
	command := "weir init " + strings.Join(a.pairs(), " ") + " --apply"
	if a.Convert {
		command += " --convert"
	}
	return command
}
