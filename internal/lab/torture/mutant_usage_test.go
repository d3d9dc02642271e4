package torture

import "fmt"

// miscounted is what the check of raw usage says.
var miscounted = []string{"were committed, and the audit says"}

// usageMutants count raw usage wrongly, or hide that it is late.
var usageMutants = []mutant{
	{
		name: "a cut without its fence", // REPEATABLE READ alone would hold it
		edits: []edit{
			{"internal/billing/count/pass/cut.go", "IsoLevel: pgx.RepeatableRead", "IsoLevel: pgx.ReadCommitted"},
			{"internal/billing/count/pass/cursor.go", "locked.RowsAffected() == 0", "locked.RowsAffected() < 0"},
			{"internal/billing/count/pass/cursor.go", "\n   FOR UPDATE OF c SKIP LOCKED`", "`"},
			{"internal/billing/count/pass/cursor.go", "   AND cut = $2`", "   AND $2::bigint >= 0`"},
		},
		strikes: []string{"none"},
		relays:  3,
		seeds:   6,
		notice:  miscounted,
	},
	{
		name: "a cut from the oldest transaction that ran, instead of the list of those",
		edits: []edit{
			{"internal/billing/count/pass/fold.go", "from.Xmax, to.Xmax)", "from.Xmin, to.Xmax)"},
			{"internal/billing/count/pass/fold.go", "among(from.Running)", "among(nil)"},
		},
		strikes: []string{"none"},
		relays:  1,
		seeds:   4,
		notice:  miscounted,
	},
	{
		name: "a cut by the ids of subtransactions",
		edits: []edit{
			{"internal/billing/count/pass/fold.go", "xact >= '%d' AND xact < '%d'", "xmin::text::xid8 >= '%d' AND xmin::text::xid8 < '%d'"},
			{"internal/billing/count/pass/fold.go", "xact = ANY (", "xmin::text::xid8 = ANY ("},
		},
		strikes: []string{"none"},
		relays:  1,
		seeds:   4,
		notice:  miscounted,
	},
	{
		name:    "an id as cursor",
		edits:   []edit{{"internal/billing/count/pass/fold.go", "xact = ANY (", "false AND xact = ANY ("}},
		strikes: []string{"none"},
		relays:  1,
		seeds:   4,
		notice:  miscounted,
	},
	{
		name: "a partition that goes before it is counted",
		trim: []edit{
			{"migrations/schema/functions/usage/partitions_below.sql", "WHERE p.hi <= xact", "WHERE p.lo <= pg_snapshot_xmax(pg_current_snapshot())"},
			{"migrations/schema/functions/usage/compare_partition.sql", "WHERE (f.rows, f.value) <>", "WHERE false AND (f.rows, f.value) <>"},
		},
		strikes: []string{"trim"},
		relays:  1,
		seeds:   8,
		notice:  miscounted,
	},
	{
		name:    "a lag without raw usage",
		edits:   []edit{{"internal/app/daemon/source_lag.go", "range lanes {", "range lanes[:0] {"}},
		strikes: []string{usageGathers},
		seeds:   1,
		notice:  []string{"reported a lag of"},
	},
}

// schema returns statements that apply the edits of SQL functions: the harness makes the schema, not the mutant.
func (m *mutant) schema() (statements []string) {
	for _, e := range m.trim {
		statements = append(statements, fmt.Sprintf(`DO $do$ BEGIN
EXECUTE (SELECT replace(pg_get_functiondef(oid), $old$%[1]s$old$, $new$%[2]s$new$) FROM pg_proc WHERE strpos(prosrc, $old$%[1]s$old$) > 0);
END $do$`, e.old, e.new))
	}
	return statements
}
