// Package propose guesses from an application's tables what is to be billed to whom, and writes the settings for that.
// weir init shows its proposal.
//
//	catalog, samples ─▶ table ─▶ tenant and customer ─▶ kind of rows ─▶ meters ─▶ time ─▶ trial ─▶ settings
//
// The evidence is names, keys, Postgres's statistics if there are any, and a sample of a fixed size from each table. A
// guess with weak evidence is a [Question]: either a person answers it, or the proposal lists it as unsure.
package propose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/billing/follow"
)

// Answers are the flags of weir init. A proposal fills in those that are empty.
type Answers struct {
	Table       string  `json:"table"`
	Source      string  `json:"name,omitempty"`
	Meters      []Meter `json:"meters"`
	Aggregate   string  `json:"aggregate,omitempty"`
	Key         string  `json:"key,omitempty"`
	ExpireAfter string  `json:"expire_after,omitempty"`
	Tenant      string  `json:"tenant"`
	TenantIn    string  `json:"tenant_in,omitempty"` // filled in only if several columns have the tenants
	Customer    string  `json:"customer,omitempty"`
	View        string  `json:"customers_from,omitempty"`
	At          string  `json:"at"`
	Until       string  `json:"until,omitempty"`
	Rows        string  `json:"rows,omitempty"`
	Day         string  `json:"day,omitempty"`
	PeriodStart string  `json:"period_start,omitempty"`
	PeriodEnd   string  `json:"period_end,omitempty"`
	TimeZone    string  `json:"time_zone,omitempty"`
	Where       string  `json:"where,omitempty"`
	Final       string  `json:"final,omitempty"`
	Since       string  `json:"since,omitempty"`
	WriteOff    string  `json:"write_off_up_to,omitempty"`
	Unprorated  string  `json:"unprorated,omitempty"`
	Uninvoiced  string  `json:"uninvoiced,omitempty"`
	Dropped     string  `json:"dropped,omitempty"`
	Void        string  `json:"void,omitempty"`
	OldJob      string  `json:"old_job"`

	AllowNoBills bool `json:"-"`
	Convert      bool `json:"-"`
}

// Proposal is what weir init would do, or has done.
type Proposal struct {
	Answers
	Candidates []Candidate `json:"candidates,omitempty"` // the likeliest tables, unless --table names one
	Unsure     []Question  `json:"unsure,omitempty"`     // the questions that nobody has answered
	Notes      []string    `json:"notes"`                // what a person should check
	TenantKey  string      `json:"tenant_key,omitempty"` // the column that a row's tenant is looked up in
	Trial      *Trial      `json:"trial,omitempty"`      // nil if the table has no rows, or can't be read
	Settings   string      `json:"settings"`
	SQL        string      `json:"sql"`
	Applied    bool        `json:"applied"`

	TableSQL  string       `json:"-"`
	TenantSQL string       `json:"-"`
	Entry     string       `json:"-"` // the name of Followed in usage.tables
	Followed  follow.Table `json:"-"`

	site    Site
	catalog catalog
	table   *table
	viewSQL string // the query that says who pays; "" if it isn't needed

	payerTables []*table // those that viewSQL reads
	atLacksZone bool
}

// OwnView is the view of customers that weir init of release 0.4.0 has created. A conversion takes its query.
const OwnView = "public.weir_customers"

const forLevels = "To bill how many seats or files there are, record each new number: see docs/billing/recording.md"

// Note adds something that a person should check.
func (p *Proposal) Note(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

// Site is what a proposal goes by, besides the application's tables and the flags.
type Site struct {
	Meters   []string                // the provider's
	Followed map[string]follow.Table // usage.tables
	Attached []string                // the SQL of the tables that are attached by mark
	Emptied  []string                // the SQL of the outbox tables whose rows weir deletes
	// Ask returns the index of the option that a person chooses. It may be nil.
	Ask func(Question) (chosen int, answered bool)
}

// hasTable reports whether weir is set up for a table.
func (s Site) hasTable(t *table) bool {
	for name, entry := range s.Followed {
		if entry.Relation(name) == t.SQL {
			return true
		}
	}
	return slices.Contains(s.Attached, t.SQL)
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

// rowFlags returns the flags that say what a row bills.
func (a Answers) rowFlags() (args []string) {
	args = Flags("--name", a.Source)
	for _, m := range a.Meters {
		args = append(args, "--meter", strings.TrimSuffix(m.Name+"="+m.Value, "="+m.Name))
	}
	return append(args, Flags("--where", a.Where, "--final", a.Final, "--time-zone", a.TimeZone, "--since", a.Since)...)
}

// pairs returns each answer as it stands on a command line.
func (a Answers) pairs() (pairs []string) {
	args := slices.Concat(
		Flags("--table", a.Table, "--tenant", a.Tenant, "--tenant-in", a.TenantIn),
		Flags("--customer", a.Customer, "--customers-from", a.View),
		Flags("--at", a.At, "--until", a.Until, "--rows", a.Rows),
		Flags("--day", a.Day, "--period-start", a.PeriodStart, "--period-end", a.PeriodEnd), a.rowFlags(),
		Flags("--unprorated", a.Unprorated, "--uninvoiced", a.Uninvoiced, "--dropped", a.Dropped, "--void", a.Void),
		Flags("--aggregate", a.Aggregate, "--key", a.Key, "--expire-after", a.ExpireAfter),
		Flags("--write-off-up-to", a.WriteOff, "--old-job", a.OldJob))
	for pair := range slices.Chunk(args, 2) {
		pairs = append(pairs, pair[0]+" "+sanitize.Argument(sanitize.Line(strings.ReplaceAll(pair[1], "\n", " "))))
	}
	return pairs
}

func (a Answers) flags() string { return strings.Join(a.pairs(), " ") }

// Open reports whether the answers leave everything about the tables to a guess.
func (a Answers) Open() bool {
	a.OldJob = ""
	return len(a.pairs()) == 0 && !a.Convert
}

// Command returns the command line that gives all the answers.
func (a Answers) Command() string {
	a.OldJob = cmp.Or(a.OldJob, "no")
	command := "weir init " + a.flags() + " --apply"
	if a.Convert {
		command += " --convert"
	}
	return command
}
