package migrations

import (
	"context"
	_ "embed" // published.sql
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
)

//go:embed published.sql
var sweepingSQL string

// sweeping is a publication that takes in every new table of the schema weir.
type sweeping struct {
	Name         string   // quoted, like all names here
	AllTables    bool     // else it names the schema weir
	AllSequences bool     // from Postgres 19 on
	CanExcept    bool     // the server knows FOR ALL TABLES EXCEPT
	Exceptions   []string // the tables that it leaves out
	IncludesWeir bool     // it has at least one of weir's present tables
	OwnTables    string   // a FOR clause with what it publishes outside the schema weir; "" if nothing
	Parameters   string   // of its WITH clause
}

// checkPublished tells of the publications whose subscribers a migration may stop: a subscriber stops at the first row
// of a table that it lacks. It refuses to create tables if a publication has none of weir's so far: at a first
// installation, or where EXCEPT names them all. If a publication has some already, it only warns of an upgrade.
func checkPublished(ctx context.Context, db Queryer, o Options) error {
	all, err := fetch.Structs[sweeping](ctx, db, "look for publications that would include weir's tables", sweepingSQL)
	if len(all) == 0 || o.AllowPublished {
		return err
	}
	version, err := installed(ctx, db)
	if err != nil || version >= Latest() {
		return err
	}
	added := tablesAfter(version)
	var refused, warned []sweeping
	for _, p := range all {
		switch {
		case version > 0 && p.IncludesWeir:
			warned = append(warned, p)
		case len(added) > 0:
			refused = append(refused, p)
		}
	}
	if len(refused) > 0 {
		return refusal(refused)
	}
	if len(warned) > 0 && o.Warning != nil {
		o.Warning(fmt.Sprintf("The publication %s includes weir's tables. If a subscriber stops at a table or "+
			"column that this upgrade adds, create that table or column on the subscriber too.", namesOf(warned)))
	}
	return nil
}

// copySequencesSQL prints the statements that create weir's sequences on a subscriber. EXCEPT can't name a sequence,
// and a subscriber can't refresh unless it has each one, with the same parameters.
const copySequencesSQL = `SELECT format('CREATE SCHEMA IF NOT EXISTS weir; CREATE SEQUENCE IF NOT EXISTS weir.%I AS %s;', ` +
	`sequencename, data_type) FROM pg_sequences WHERE schemaname = 'weir';`

// refusal returns the error that says how to migrate without stopping a subscriber. EXCEPT can only name tables that
// exist, and migrations write to the tables that they create. So a publication can't be FOR ALL TABLES while they run.
func refusal(refused []sweeping) error {
	tables := append(tablesAfter(0), versions)
	var before, after []string
	hasSequences := false
	for _, p := range refused {
		before = append(before, p.narrow())
		if p.AllTables && p.CanExcept {
			after = append(after, p.widen(tables))
		}
		hasSequences = hasSequences || p.AllSequences
	}
	var text strings.Builder
	section := func(heading string, statements ...string) {
		fmt.Fprintf(&text, "\n%s\n  %s", heading, strings.Join(statements, "\n  "))
	}
	if len(after) == 0 {
		section("As a superuser, publish only your own schemas, and add future ones yourself:", before...)
		text.WriteString("\nThen run weir migrate up again. ")
	} else {
		section("EXCEPT can't name a table before it exists. As a superuser, publish only your own tables for now:", before...)
		section("Then run weir migrate up again. After that, publish all tables except weir's:", after...)
		if hasSequences {
			section("ALL SEQUENCES will include weir's sequences. Before a subscriber refreshes, run this query here, "+
				"and run its output on the subscriber:",
				copySequencesSQL)
		}
		text.WriteString("\n")
	}
	return fmt.Errorf("nothing was changed, because the publication %s would include weir's tables, "+
		"and a subscriber stops replicating if it lacks one of them.%sIf all consumers accept new tables, "+
		"add --allow-published instead", namesOf(refused), &text)
}

// narrow returns the statements after which the publication leaves out the schema weir.
func (p sweeping) narrow() string {
	if p.AllTables {
		return p.replace(p.OwnTables)
	}
	return fmt.Sprintf("ALTER PUBLICATION %s DROP TABLES IN SCHEMA weir;", p.Name)
}

// widen returns the statements that undo narrow, and add tables to the publication's exceptions.
func (p sweeping) widen(tables []string) string {
	exceptions := slices.Concat(p.Exceptions, tables)
	slices.Sort(exceptions)
	members := "FOR ALL TABLES EXCEPT (TABLE " + strings.Join(slices.Compact(exceptions), ", ") + ")"
	if p.AllSequences {
		members += ", ALL SEQUENCES"
	}
	return p.replace(members)
}

// replace returns the statements that give the publication another FOR clause. ALTER PUBLICATION can't go between ALL
// TABLES and a list, but a subscriber goes on with a publication that has replaced its own within one transaction.
func (p sweeping) replace(members string) string {
	return fmt.Sprintf("BEGIN; DROP PUBLICATION %[1]s; CREATE PUBLICATION %[1]s %[2]s WITH (%[3]s); COMMIT;",
		p.Name, members, p.Parameters)
}

func namesOf(publications []sweeping) string {
	var names []string
	for _, p := range publications {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

// createsTable matches neither an unlogged table, which is never published, nor a partition, which EXCEPT leaves out
// with its parent.
var createsTable = regexp.MustCompile(`(?m)^CREATE TABLE (?:IF NOT EXISTS )?(weir\.\w+) \(`)

// tablesAfter returns the tables that a database with the given version lacks, as far as EXCEPT must name them.
func tablesAfter(version int64) []string {
	var statements []string
	if version == 0 {
		for _, o := range currentSource().tables() {
			statements = append(statements, o.SQL)
		}
	} else {
		for _, s := range stepsAfter(version) {
			statements = append(statements, s.Additions...)
		}
	}
	return tablesIn(statements)
}

func tablesIn(statements []string) (tables []string) {
	for _, match := range createsTable.FindAllStringSubmatch(strings.Join(statements, "\n"), -1) {
		tables = append(tables, match[1])
	}
	return tables
}
