package machine

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// planned is a statement and literals for its parameters, as the relay sends them.
type planned struct {
	name, sql string
	types     string
	arguments string
	sorts     bool // a sort of what the arguments name is part of it
}

func statements() []planned {
	sql := map[string]string{}
	for _, v := range allVariants() {
		sql[v.name] = v.sql
	}
	lane := `'stripe', 'w1', 120.0, 82800.0, 1, '1/00000001/1', `
	laneTypes := `text, text, float8, float8, bigint, text, `
	gaps, gapTypes := `, '{[2026-01-01,2026-01-02)}', '{}'`, `, tstzmultirange, tstzmultirange`
	all := []planned{
		{"accept", sql["accept"], `bigint[], bigint[], text[], text`, `'{1,2}', '{1,1}', '{a,b}', ''`, false},
		{"retry", sql["retry"], `bigint[], bigint[], text[], integer[], boolean[], float8[], text[], text[], integer, float8, text`,
			`'{1}', '{1}', '{c}', '{0}', '{f}', '{5}', '{}', '{}', 20, 82800, ''`, false},
		{"doubt", sql["doubt"], `bigint[], bigint[], text[], text`, `'{1}', '{1}', '{c}', ''`, false},
		{"reject", sql["reject"], `bigint[], bigint[], text[], text`, `'{1}', '{1}', '{c}', ''`, false},
		{"quarantine", sql["quarantine"], `bigint[], bigint[], text[], boolean[], text[], text`, `'{1}', '{1}', '{c}', '{t}', '{r}', ''`, false},
		{"confirm", confirmSQL, `bigint[], bigint[]`, `'{1,2}', '{1,1}'`, false},
		{"report", reportSQL, `bytea[], text[], text, text, text`, `'{"\\x01"}', '{c}', 'stripe', '', 'test'`, true},
		{"recover", recoverSQL, `bigint[], bigint[], bytea[], text[], text[], text, boolean[], text[]`, `'{1}', '{1}', '{null}', '{pending}', '{r}', 'a', '{t}', '{word}'`, true},
		{"requeue", requeueSQL, `bigint[], bigint[], bytea[], text, text, text`, `'{1}', '{1}', '{null}', 'a', 'r', null`, true},
		{"abandon", abandonSQL, `bigint[], bigint[], bytea[], text, text, text, text[]`, `'{1}', '{1}', '{null}', 'a', 'r', null, '{rejected}'`, true},
		{"hold", holdSQL, `bigint[], bigint[], bytea[], text, text, text, text`, `'{1}', '{1}', '{null}', 'a', 'r', null, 'held: r'`, true},
		// The sort is of exporters and states, a handful.
		{"remove", purge.RemoveSQL, `bigint, bigint, float8, boolean, timestamptz, text, boolean, text[], float8, boolean`,
			`0, 500, 3600, true, null, 'stripe', false, '{events}', 259200, false`, true},
	}
	for _, order := range Orders {
		// The sort is of items that wait for a time: the first of each line, or what a pass of a sweep has left.
		all = append(all, planned{"next due " + string(order), sql["next due "+string(order)], `text, integer, float8, bigint`, `'stripe', 100, 1e9, 0`, true})
		if next, ordered := sql["successors "+string(order)]; ordered {
			all = append(all, planned{"next " + string(order), next, `text, text[], text[]`, `'stripe', '{s}', '{k1}'`, true})
		}
		var runTypes, runs string
		if order.hasLines() {
			runTypes, runs = `, integer, bigint`, `, 100, 120`
		}
		all = append(all,
			planned{"claim " + string(order), sql["claim "+string(order)], laneTypes + `bigint[]` + runTypes, lane + `'{1,2,200001}'` + runs, false},
			planned{"sweep " + string(order), sql["sweep "+string(order)], laneTypes + `bigint, bigint` + runTypes, lane + `0, 100` + runs, false},
			planned{"claim after gaps " + string(order), sql["claim "+string(order)+" gaps"], laneTypes + `bigint[]` + gapTypes + runTypes, lane + `'{1,2,200001}'` + gaps + runs, false},
			planned{"sweep after gaps " + string(order), sql["sweep "+string(order)+" gaps"], laneTypes + `bigint, bigint` + gapTypes + runTypes, lane + `0, 100` + gaps + runs, false},
			planned{"due " + string(order), sql["due "+string(order)], `text, text, bigint[]`, `'stripe', '1/00000001/1', '{1,2,200001}'`, false},
			planned{"due after " + string(order), sql["due after "+string(order)], `text, text, bigint, bigint`, `'stripe', '1/00000001/1', 0, 100`, false})
	}
	return all
}

// Plans are by index whatever the server knows of the tables: nothing at all, the small tables of the
// beginning, or 200,000 settled rows before 1,000 open ones. And none of them reads the settled rows: the
// figures of the last are those of a run.
func TestPlansAreByIndex(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	f := newFixture(t, DefaultPolicy())
	conn := session(f)
	prepare(t, conn) // while the tables are empty; the connection keeps its plans as long as it can
	check := func(t *testing.T, run bool) {
		for i, s := range statements() {
			t.Run(s.name, func(t *testing.T) {
				plan := explain(t, conn, fmt.Sprintf("EXECUTE s%d (%s)", i, s.arguments), run)
				if strings.Contains(plan, "Seq Scan") || strings.Contains(plan, "Bitmap") || strings.Contains(plan, "Hash Join") || strings.Contains(plan, "Merge Join") {
					t.Errorf("not by index:\n%s", plan)
				}
				if strings.Contains(plan, "Sort Key") && !s.sorts {
					t.Errorf("sorts:\n%s", plan)
				}
				// What waits behind others in their lines is read once, to find the items that are in no line.
				free := strings.Contains(s.sql, "heads")
				if removed := regexp.MustCompile(`Rows Removed by (?:Filter|Join Filter|Index Recheck): (\d{4,})`).FindString(plan); removed != "" && !free {
					t.Errorf("reads what it doesn't need:\n%s", plan)
				}
			})
		}
	}
	t.Run("empty", func(t *testing.T) { check(t, false) })
	settled := 200_000
	settledBefore(f, settled, 1000)
	t.Run("kept from the beginning", func(t *testing.T) { check(t, true) })
	f.db.Exec(t, `ANALYZE weir.outbox, weir.deliveries`)
	t.Run("analyzed", func(t *testing.T) { check(t, true) })
}

// Postgres takes every variant of the templates, and plans it by index, before and after it has analyzed the tables.
func TestEveryVariantIsPlannedByIndex(t *testing.T) {
	pgtest.Long(t)
	notByIndex := regexp.MustCompile(`Seq Scan|Bitmap|Hash Join|Merge Join|Function Scan on packed_entry`)
	f := newFixture(t, DefaultPolicy())
	variants := allVariants()
	check := func(t *testing.T) {
		conn := session(f.with(t))
		for i, v := range variants {
			name := fmt.Sprint("s", i)
			if _, err := conn.Prepare(t.Context(), name, v.sql); err != nil {
				t.Errorf("%s: %v", v.name, err)
				continue
			}
			nulls := strings.Join(slices.Repeat([]string{"NULL"}, len(v.args)), ", ") // a relay's plans ignore the values
			plan := explain(t, conn, fmt.Sprintf("EXECUTE %s (%s)", name, nulls), false)
			if notByIndex.MatchString(plan) || !strings.Contains(plan, " on deliveries ") {
				t.Errorf("%s doesn't read deliveries by index:\n%s", v.name, plan)
			}
		}
	}
	t.Run("empty", check)
	settledBefore(f, 2000, 2000)
	f.db.Exec(t, `VACUUM ANALYZE weir.outbox, weir.deliveries`)
	t.Run("analyzed", check)
}

// A sweep of an ordered lane reads the first item of each line, however many wait behind it.
func TestSweepsReadFirstItems(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	f := newFixture(t, DefaultPolicy())
	settledBefore(f, 0, 20_000)
	f.db.Exec(t, `VACUUM ANALYZE weir.outbox, weir.deliveries`)
	conn := session(f)
	prepare(t, conn)
	for i, s := range statements() {
		if s.name != "sweep per_key" && s.name != "sweep per_source" {
			continue
		}
		anywhere := strings.Replace(s.arguments, "'1/00000001/1'", "''", 1) // otherwise it ends before it has read anything
		plan := explain(t, conn, fmt.Sprintf("EXECUTE s%d (%s)", i, anywhere), true)
		hit := regexp.MustCompile(`Buffers: shared hit=(\d+)`).FindStringSubmatch(plan)
		if hit == nil {
			t.Fatalf("%s: no buffers in the plan:\n%s", s.name, plan)
		}
		// 100 lines take about 10,000: each claim checks, locks and writes its row.
		if n, _ := strconv.Atoi(hit[1]); n > 20_000 {
			t.Errorf("%s reads %d pages:\n%s", s.name, n, plan)
		}
	}
}

// A short line doesn't read a long one, even if the statistics know only the long one.
func TestClaimsReadTheirOwnLines(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	const insert = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, order_key, source)
SELECT 'tenant', $1::text || i, 'test', '1', '{}', $1, $1 FROM generate_series(1, $2::int) i`
	f.db.Exec(t, `ALTER TABLE weir.deliveries SET (autovacuum_enabled = false)`)
	f.db.Exec(t, insert, "first", 1)
	f.db.Exec(t, insert, "long", 3000)
	f.db.Exec(t, `VACUUM ANALYZE weir.outbox, weir.deliveries`)
	f.db.Exec(t, insert, "last", 1)
	conn := session(f)
	prepare(t, conn)
	for i, s := range statements() {
		if s.name == "claim per_key" || s.name == "claim per_source" {
			arguments := strings.NewReplacer("'1/00000001/1'", "''", "{1,2,200001}", "{1,3002}").Replace(s.arguments)
			plan := explain(t, conn, fmt.Sprintf("EXECUTE s%d (%s)", i, arguments), true)
			if regexp.MustCompile(`Rows Removed by Filter: \d{3,}`).MatchString(plan) {
				t.Errorf("%s reads other lines:\n%s", s.name, plan)
			}
		}
	}
}

// session is a connection that is set up as the relay's.
func session(f *fixture) *pgx.Conn {
	f.Helper()
	conn, err := connect.Direct(f.Context(), f.db.URL(), SessionParameters(), nil)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func prepare(t *testing.T, conn *pgx.Conn) {
	t.Helper()
	for i, s := range statements() {
		sql := fmt.Sprintf("PREPARE s%d (%s) AS %s", i, s.types, s.sql)
		if _, err := conn.Exec(t.Context(), sql, pgx.QueryExecModeSimpleProtocol); err != nil {
			t.Fatalf("%s: %v", s.name, err)
		}
	}
}

// A plan that is made while most items are open must not walk over them by the primary key: once they are
// settled, it would read them all. Neither must the question who comes first in a line.
func TestPlansReadOpenItemsOnly(t *testing.T) {
	pgtest.LongCore(t)
	for _, share := range []struct{ settled, open int }{{0, 4000}, {2000, 2000}, {4000, 200}, {4000, 20}} {
		t.Run(fmt.Sprintf("%d settled %d open", share.settled, share.open), func(t *testing.T) {
			f := newFixture(t, DefaultPolicy())
			settledBefore(f, share.settled, share.open)
			f.db.Exec(t, `VACUUM ANALYZE weir.outbox, weir.deliveries`)
			conn := session(f.with(t))
			prepare(t, conn)
			for i, s := range statements() {
				plan := explain(t, conn, fmt.Sprintf("EXECUTE s%d (%s)", i, s.arguments), false)
				scans := strings.HasPrefix(s.name, "sweep") || s.name == "next due best_effort"
				sweep := scans && strings.Contains(plan, "deliveries_pkey on deliveries c")
				if sweep || strings.Contains(plan, "deliveries_pkey on deliveries e") {
					t.Errorf("%s walks over settled items:\n%s", s.name, plan)
				}
			}
		})
	}
}

// settledBefore fills the tables: settled items of the past, and then open ones in 100 lines.
func settledBefore(f *fixture, settled, open int) {
	f.Helper()
	f.db.Exec(f, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, order_key, source)
SELECT 'tenant', 'item-' || i, 'test', '1', '{"value": 1}', 'k' || i % 100, 's' FROM generate_series(1, $1::int) i`, settled+open)
	f.force(`
UPDATE weir.deliveries
   SET state = 'confirmed', lease_token = 1, attempts = 1, first_attempt_at = clock_timestamp(),
       accepted_at = clock_timestamp(), confirmed_at = clock_timestamp()
 WHERE id <= $1::bigint`, settled)
}

// explain returns the plan, with the figures of a run that is rolled back where run says so.
func explain(t *testing.T, conn *pgx.Conn, statement string, run bool) string {
	t.Helper()
	tx, err := conn.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(context.WithoutCancel(t.Context()))
	option := ""
	if run {
		option = "(ANALYZE, BUFFERS) "
	}
	rows, err := tx.Query(t.Context(), "EXPLAIN "+option+statement, pgx.QueryExecModeSimpleProtocol)
	if err != nil {
		t.Fatal(err)
	}
	lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(lines, "\n")
}
