package follow

import (
	"context"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

var topic = problem.Topic{Check: "tables", Button: problem.Queue.Button, Path: problem.Queue.Path}

// The problems of triggers, of the comparison and of the upkeep.
var (
	lacksPrivileges = topic.Declare(problem.Kind{Code: "tables.privileges", Severity: problem.Ticket,
		Title: "The triggers lack privileges"})
	misread = topic.Declare(problem.Kind{Code: "tables.misread", Severity: problem.Ticket,
		Title: "The triggers misread a table"})
	unseen = topic.Declare(problem.Kind{Code: "tables.unseen", Severity: problem.Ticket,
		Title: "The triggers don't see all writes"})
	notFollowed = topic.Declare(problem.Kind{Code: "tables.unfollowed", Severity: problem.Ticket,
		Title: "A similar table isn't billed"})
	unpriced = topic.Declare(problem.Kind{Code: "tables.unpriced", Severity: problem.Ticket, Money: true,
		Title: "Rows lack the price that they look up"})
	changing = topic.Declare(problem.Kind{Code: "tables.changing", Severity: problem.Ticket,
		Title: "Old rows keep changing"})
	takenBack = topic.Declare(problem.Kind{Code: "tables.taken_back", Severity: problem.Note,
		Title: "Repeated rows were taken back"})
	earlierSettings = topic.Declare(problem.Kind{Code: "tables.earlier_settings", Severity: problem.Note,
		Title: "Usage stays billed as under earlier settings"})
	uncompared = topic.Declare(problem.Kind{Code: "tables.uncompared", Severity: problem.Ticket,
		Title: "A table isn't fully compared"})
	ComparisonFails = topic.Declare(problem.Kind{Code: "tables.comparison", Severity: problem.Ticket,
		Title: "Followed tables aren't compared"})
	UpkeepFails = problem.Topic{Check: "usage"}.Declare(problem.Kind{Code: "usage.tables", Severity: problem.Ticket,
		Title: "Changes to followed tables aren't processed"})
)

// The answers to usage that a table has set aside. Rows that only wait for a repair have none, which would discard them.
var (
	billRows    = &problem.Answer{Verb: "bill", Command: "usage settle", Title: "Bill this usage", Effect: tableStays}
	dismissRows = &problem.Answer{Verb: "dismiss", Command: "usage settle --dismiss", Title: "Discard this usage for good", Effect: tableStays}

	billOrDismiss = []*problem.Answer{billRows, dismissRows}
	onlyDismiss   = []*problem.Answer{dismissRows}
)

const tableStays = "Your table stays as it is. This can't be undone."

// Why a table's usage isn't billed. Each is named after its Backlog's Reason.
var (
	Unrecorded = topic.Declare(problem.Kind{Code: "tables.unrecorded", Severity: problem.Page, Money: true,
		Stops: "weir's triggers on a table are off or not set up",
		Title: "weir may not have seen all writes to the table"})
	Unreadable = topic.Declare(problem.Kind{Code: "tables.unreadable", Severity: problem.Page, Money: true,
		Stops: "a meter's SQL fails",
		Title: "The meter's SQL fails"})
	lockedRows = topic.Declare(problem.Kind{Code: "tables.locked", Severity: problem.Ticket, Money: true,
		Title: "A table that the meter's SQL reads was locked"})
	invalidRows = topic.Declare(problem.Kind{Code: "tables.invalid", Severity: problem.Ticket, Money: true, Answers: onlyDismiss,
		Title: "Rows can't be billed as they are"})
	unknownAmount = topic.Declare(problem.Kind{Code: "tables.unknown", Severity: problem.Ticket, Money: true, Answers: onlyDismiss,
		Title: "weir can't work out the amount"})
	missedRows = topic.Declare(problem.Kind{Code: "tables.missed", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "The table differs from what was recorded"})
	beforeUpgrade = topic.Declare(problem.Kind{Code: "tables.before_upgrade", Severity: problem.Ticket, Answers: billOrDismiss,
		Title: "Older rows differ from what was billed"})
	resizedRows = topic.Declare(problem.Kind{Code: "tables.resized", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Rows billed by duration have changed size"})
	loadedRows = topic.Declare(problem.Kind{Code: "tables.loaded", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Rows came from a dump or a copy"})
	reinsertedRows = topic.Declare(problem.Kind{Code: "tables.reinserted", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "New rows may replace deleted ones"})
	oldRows = topic.Declare(problem.Kind{Code: "tables.old", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Old events look like a data migration"})
	loweredRows = topic.Declare(problem.Kind{Code: "tables.lowered", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Refunds look like a data migration"})
	resetCounters = topic.Declare(problem.Kind{Code: "tables.reset", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Counters may have been reset or corrected"})
	untracedRows = topic.Declare(problem.Kind{Code: "tables.untraced", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "weir can't tell what changed events were billed"})
	stoppedRows = topic.Declare(problem.Kind{Code: "tables.stopped", Severity: problem.Ticket, Answers: onlyDismiss,
		Title: "New rows have no quantity"})
	changedLevel = topic.Declare(problem.Kind{Code: "tables.level", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "A recorded level was changed"})
	_ = topic.Declare(problem.Kind{Code: "tables.late", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Changes wait for a relay"})
	_ = topic.Declare(problem.Kind{Code: "tables.pending", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Changes wait for a relay"})
	_ = topic.Declare(problem.Kind{Code: "tables.approved", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Changes wait for a relay"})
)

// Sources returns the checks of the triggers and of the comparison. Backlogs are read with each overview instead.
func (s Settings) Sources(db fetch.DB, comparison ComparisonConfig) (all []problem.Source) {
	triggers := func(ctx context.Context, cases *problem.Found) error {
		faults, err := ReadFaults(ctx, db)
		return cases.TakeAll(faults.Problems, err)
	}
	compared := func(ctx context.Context, cases *problem.Found) error {
		return cases.TakeAll(ComparisonProblems(ctx, db, comparison))
	}
	if len(s.Meters) > 0 {
		all = append(all, problem.Source{Of: "The triggers of followed tables", Find: triggers})
	}
	if len(s.Tables) > 0 {
		all = append(all, problem.Source{Of: "The comparison of followed tables", Find: compared})
	}
	return all
}

// MigrateUp is the fix for a database that differs from the settings.
const MigrateUp = "run `weir migrate up` with these settings, as the tables' owner"

// Problems returns why usage of followed tables isn't billed.
func (s Settings) Problems(ctx context.Context, db fetch.DB) (all []problem.Case, _ error) {
	backlogs, err := s.Backlogs(ctx, db)
	for _, b := range backlogs {
		all = append(all, b.Problem())
	}
	return all, err
}

const differencesSQL = `
SELECT format('usage.tables.%s.meters.%s', source, meter)
  FROM weir.followed_meters
 WHERE $1::text::jsonb ? 'tables'
   AND mapping IS DISTINCT FROM jsonb_build_object('zone', mapping -> 'zone') || ($1::jsonb #> ARRAY['tables', source, meter])
 UNION
SELECT format('usage.tables.%s, whose column %I is gone', source, name)
  FROM weir.followed_meters JOIN pg_class c ON c.oid = relation, jsonb_object_keys(columns) name
 WHERE relname = (parse_ident(mapping ->> 'table'))[2]
   AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = relation AND attname = name)
 UNION
SELECT 'usage.customers_query' WHERE $1::jsonb ->> 'customers' <> concat((SELECT query FROM weir.customers_query))
 ORDER BY 1`

// Differences names the settings that the database has in another version. That is no problem for a relay, which may
// be older than the latest deployment.
func (s Settings) Differences(ctx context.Context, db fetch.DB) ([]string, error) {
	return fetch.Values[string](ctx, db, "compare the settings", differencesSQL, s.document())
}

const unfedSQL = `
SELECT name
  FROM unnest($1::text[]) name
 WHERE CASE WHEN name IN (SELECT meter FROM weir.followed_meters) THEN false
            WHEN EXISTS (SELECT FROM pg_views WHERE schemaname = 'weir' AND starts_with(viewname, 'source_')
                                                AND strpos(definition, quote_literal(name)) > 0) THEN false
            ELSE (SELECT true FROM weir.windows WHERE meter = name LIMIT 1) IS NULL END`

// Unfed returns the meters that no table feeds, and that have had no other usage.
func (s Settings) Unfed(ctx context.Context, db fetch.DB) ([]string, error) {
	return fetch.Values[string](ctx, db, "look for the meters' sources", unfedSQL, slices.Sorted(maps.Keys(s.Meters)))
}
