package follow

import (
	"context"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/problem"
)

var topic = problem.Topic{Check: "tables", Button: problem.Queue.Button, Path: problem.Queue.Path}

// The problems of triggers, of the comparison and of the upkeep.
var (
	lacksPrivileges = topic.Declare(problem.Kind{Code: "tables.privileges", Severity: problem.Ticket,
		Title: "The triggers lack privileges", Cause: "Their role has lost a grant."})
	misread = topic.Declare(problem.Kind{Code: "tables.misread", Severity: problem.Ticket,
		Title: "The triggers misread a table",
		Cause: "A column has changed, or the meter's SQL means something else in a trigger."})
	unseen = topic.Declare(problem.Kind{Code: "tables.unseen", Severity: problem.Ticket,
		Title: "The triggers don't see all writes",
		Cause: "The table has children, became a partition, or is written by replication."})
	notFollowed = topic.Declare(problem.Kind{Code: "tables.unfollowed", Severity: problem.Ticket,
		Title: "A similar table isn't billed",
		Cause: "Another schema has a table with the name and columns of a followed one."})
	unpriced = topic.Declare(problem.Kind{Code: "tables.unpriced", Severity: problem.Ticket, Money: true,
		Title: "Rows lack the price that they look up", Cause: "The lookup in the meter's `value` finds nothing."})
	changing = topic.Declare(problem.Kind{Code: "tables.changing", Severity: problem.Ticket,
		Title: "Old rows keep changing", Cause: "Rows from before billing began are updated, as counters are."})
	takenBack = topic.Declare(problem.Kind{Code: "tables.taken_back", Severity: problem.Note,
		Title: "Repeated rows were taken back",
		Cause: "Billed rows were inserted again, as when they are moved or restored."})
	earlierSettings = topic.Declare(problem.Kind{Code: "tables.earlier_settings", Severity: problem.Note,
		Title: "Earlier bills stand", Cause: "The meter's `value` has changed since rows were billed."})
	uncompared = topic.Declare(problem.Kind{Code: "tables.uncompared", Severity: problem.Ticket,
		Title: "A table isn't fully compared", Cause: "The comparison fails, is overdue or has used up its budget."})
	ComparisonFails = topic.Declare(problem.Kind{Code: "tables.comparison", Severity: problem.Ticket,
		Title: "Followed tables aren't compared", Cause: "The job that compares them with their bills fails."})
	UpkeepFails = problem.Topic{Check: "usage"}.Declare(problem.Kind{Code: "usage.tables", Severity: problem.Ticket,
		Title: "Late tenants and refunds aren't looked up",
		Cause: "The job that does so for followed tables fails."})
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
		Title: "weir may not have seen all writes to the table",
		Cause: "Its triggers are or were off, or its existing rows aren't read yet."})
	Unreadable = topic.Declare(problem.Kind{Code: "tables.unreadable", Severity: problem.Page, Money: true,
		Stops: "a meter's SQL fails",
		Title: "The meter's SQL fails", Cause: "It raises an error for some rows, or names a column that is gone."})
	lockedRows = topic.Declare(problem.Kind{Code: "tables.locked", Severity: problem.Ticket, Money: true,
		Title: "A table that the meter's SQL reads was locked",
		Cause: "The trigger didn't wait, and no relay has caught up for 90 minutes."})
	invalidRows = topic.Declare(problem.Kind{Code: "tables.invalid", Severity: problem.Ticket, Money: true, Answers: onlyDismiss,
		Title: "Rows can't be billed as they are",
		Cause: "Their tenant, time, value, key or dimensions are missing or out of range."})
	unknownAmount = topic.Declare(problem.Kind{Code: "tables.unknown", Severity: problem.Ticket, Money: true, Answers: onlyDismiss,
		Title: "weir can't work out the amount",
		Cause: "The table has changed in a way of which weir has no record."})
	missedRows = topic.Declare(problem.Kind{Code: "tables.missed", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "The table differs from what was recorded",
		Cause: "The comparison has found rows that were billed otherwise than the settings say."})
	beforeUpgrade = topic.Declare(problem.Kind{Code: "tables.before_upgrade", Severity: problem.Ticket, Answers: billOrDismiss,
		Title: "Older rows differ from what was billed",
		Cause: "They are from before weir compared tables, and may be settled already."})
	resizedRows = topic.Declare(problem.Kind{Code: "tables.resized", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Running rows have another size", Cause: "Something that their `value` looks up has changed."})
	loadedRows = topic.Declare(problem.Kind{Code: "tables.loaded", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Rows came from a dump or a copy", Cause: "They were written the way a restore writes them."})
	reinsertedRows = topic.Declare(problem.Kind{Code: "tables.reinserted", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "New rows may replace deleted ones",
		Cause: "They have the tenant and time of billed rows, and the table lacks `reinserted`."})
	oldRows = topic.Declare(problem.Kind{Code: "tables.old", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Old events look like a data migration",
		Cause: "Many were written at once, or they are dated before billing began."})
	loweredRows = topic.Declare(problem.Kind{Code: "tables.lowered", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Refunds look like a data migration", Cause: "Many billed rows were lowered at once."})
	resetCounters = topic.Declare(problem.Kind{Code: "tables.reset", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Counters may have been reset or corrected",
		Cause: "They have jumped in a way that the settings don't explain."})
	untracedRows = topic.Declare(problem.Kind{Code: "tables.untraced", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "weir can't tell what changed events have cost", Cause: "It has no record of their bill."})
	stoppedRows = topic.Declare(problem.Kind{Code: "tables.stopped", Severity: problem.Ticket, Answers: onlyDismiss,
		Title: "New rows have no quantity",
		Cause: "The meter's `value` is NULL or 0 for them, as after a column was replaced."})
	changedLevel = topic.Declare(problem.Kind{Code: "tables.level", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "A recorded level was changed",
		Cause: "The application has updated the value of a row that is billed."})
	_ = topic.Declare(problem.Kind{Code: "tables.late", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Changes wait for a relay", Cause: "No relay has looked up their tenants for 90 minutes."})
	_ = topic.Declare(problem.Kind{Code: "tables.pending", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Changes wait for a relay", Cause: "No relay has worked out their refunds for 90 minutes."})
	_ = topic.Declare(problem.Kind{Code: "tables.approved", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
		Title: "Changes wait for a relay",
		Cause: "A person has approved them, and no relay has billed them for 90 minutes."})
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
