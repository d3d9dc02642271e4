package count

import (
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
)

// The new line gets the level less what the earlier one bills, whenever the edge comes. A month's bill here is its last line.
func TestLevelAfterANewPrice(t *testing.T) {
	pgtest.Long(t)
	const (
		byHand = `INSERT INTO weir.edges VALUES ('t', '2026-03-10T12:30Z', 'price')`
		learnt = `INSERT INTO weir.edges SELECT unnest('{t,u}'::text[]), '2026-03-10T12:30Z', 'price', '{last}', '{"last": "t"}'`
		before = "t last 8 2026-03-10T12:10:00Z"
		after  = "t last 11 2026-03-10T12:40:00Z"
	)
	for name, steps := range map[string][]string{
		"in one pass":    {byHand, before, after, "t last 11 2026-04-02T12:00:00Z", "= t last 03 3, t last 04 11"},
		"a deleted edge": {byHand, before, after, "= t last 03 3", `DELETE FROM weir.edges`, "= t last 03 11"},
		"a late edge":    {before, "= t last 03 8", after, "= t last 03 11", learnt, "= t last 03 3"},
		"a closed line": {before, "= t last 03 8", learnt, "t last 5 2026-03-10T12:20:00Z", "= t last 03 5",
			after, "= t last 03 3"},
		"removed items": {before, "= t last 03 8", learnt, settle, after, "= t last 03 3"},
		"series and tenants": {`INSERT INTO weir.customers (tenant_key, customer) VALUES ('u', 't')`,
			before + "\nu last 100 2026-03-09T12:00:00Z", "= t last 03 108", learnt, after + ` {"r":"eu"}`, "= t last 03 11"},
		"a dropped part": {before, "= t last 03 8", settle,
			learnt + `; UPDATE weir.edges SET kinds = '{"last": "dropped"}'`, "= t last 03 8"},
	} {
		t.Run(name, func(t *testing.T) { play(t, pgtest.Migrated(t), append([]string{everyAggregate}, steps...)...) })
	}
}

// A level from the minute of a late edge reaches its line, whether the provider cuts at the minute or at the second.
func TestLevelInTheLastMinute(t *testing.T) {
	db := pgtest.Migrated(t)
	minute := time.Now().UTC().Truncate(time.Hour).Add(-150 * time.Minute).Format("2006-01-02T15:04:")
	c := cutter(t, db.URL())
	bills := func(want string, steps ...string) {
		t.Helper()
		play(t, db, steps...)
		emitted(t, db, c, "")
		got := text(t, db.Pool(), `
			SELECT string_agg(concat(payload ->> 'value', right(payload ->> 'timestamp', 4)), ' ' ORDER BY id) FROM weir.outbox`)
		if got != want {
			t.Errorf("got the items %s, want %s", got, want)
		}
	}
	edge := `INSERT INTO weir.edges VALUES ('t', '` + minute + `30Z')`
	bills("9:10Z", everyAggregate, "t last 9 "+minute+"10Z")
	bills("9:10Z 9:59Z", edge)
	bills("9:10Z 9:59Z 4:20Z 4:59Z", "t last 4 "+minute+"20Z")
	bills("9:10Z 9:59Z 4:20Z 4:59Z", `UPDATE weir.windows SET next_at = now()`)
}

// One pass takes two requests that concern the same window. Beside a flush, they would otherwise stay for ever.
func TestEdgeThatHasComeAndGone(t *testing.T) {
	db := pgtest.Migrated(t)
	play(t, db, everyAggregate, "t last 9 2026-03-10T14:00:00Z", "= t last 03 9",
		`INSERT INTO weir.edges VALUES ('t', '2026-03-10T12:30Z')`, `DELETE FROM weir.edges`)
	if _, err := cutter(t, db.URL()).Cut(t.Context()); err != nil {
		t.Fatal(err)
	}
	if left := text(t, db.Pool(), `SELECT count(*)::text FROM weir.flushes`); left != "0" {
		t.Errorf("%s requests are left", left)
	}
}

func TestRepeatedMaximumAfterADroppedPart(t *testing.T) {
	db := pgtest.Migrated(t)
	play(t, db, everyAggregate, `INSERT INTO weir.edges VALUES ('t', '2026-03-01Z'), ('t', '2199-01-01Z')`,
		"t max 12 2026-03-02T12:00:00Z\nt max 10 2026-03-02T12:00:00Z", "= t max 03 12", settle,
		`INSERT INTO weir.edges (tenant_key, at, kind, learnt, kinds)
		 VALUES ('t', '2026-03-10Z', 'price', '{"max": "t"}', '{"max": "dropped"}')`)
	if err := RepeatLevels(t.Context(), relaytest.Pool(t, db), "max"); err != nil {
		t.Fatal(err)
	}
	emitted(t, db, cutter(t, db.URL()), "")
	if got := text(t, db.Pool(), `SELECT string_agg(payload ->> 'value', ' ') FROM weir.outbox`); got != "10" {
		t.Errorf("want the new line to get 10, got %s", got)
	}
}

// Of levels with one time, the later row holds: before it is counted, across passes, and when its window is divided.
func TestLaterLevelHolds(t *testing.T) {
	record := func(level int) string {
		return fmt.Sprintf(`INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions)
			VALUES ('t', 'last', %d, '2026-03-10T12:10Z', '{"ignored": %[1]d}');`, level)
	}
	soFar := func(level int) string {
		return fmt.Sprintf(`DO $$ BEGIN ASSERT (weir.usage_so_far('t', 'last', '2026-03-10Z')).total = %d; END $$`, level)
	}
	play(t, pgtest.Migrated(t), everyAggregate,
		record(4)+record(2)+record(3), soFar(3), "= t last 03 3",
		record(9), record(1), soFar(1), "= t last 03 1", soFar(1),
		"t last 7 2026-03-10T12:40:00Z", "= t last 03 7",
		`INSERT INTO weir.edges VALUES ('t', '2026-03-10T12:30Z')`, "= t last 03 7", soFar(1))
}

// A correction takes nothing back for an item that a person has abandoned. One that weir has given up is still owed.
func TestLowerAnAbandonedMaximum(t *testing.T) {
	pgtest.LongCore(t)
	for actor, want := range map[string]string{"support": "= t max 03 12", "weir": "= t max 03 -38"} {
		db := pgtest.Migrated(t)
		play(t, db, everyAggregate, "t max 50 2026-03-11T12:00:00Z", "= t max 03 50",
			`SET LOCAL session_replication_role = replica;
			 UPDATE weir.deliveries SET state = 'quarantined', from_state = 'pending', quarantine_reason = 'wrong'`)
		store := machine.NewStore(relaytest.Pool(t, db), machine.DefaultPolicy())
		if err := store.Abandon(t.Context(), 1, machine.Quarantined, machine.Operator{Actor: actor, Reason: "wrong"}); err != nil {
			t.Fatal(err)
		}
		for _, to := range []int64{20, 12} {
			commit(t, db, func(tx pgx.Tx) error {
				_, err := LowerMaximum(t.Context(), tx, WrongMaximum{TenantKey: "t", Meter: "max",
					At: time.Date(2026, 3, 11, 12, 0, 0, 0, time.UTC), To: decimal.NewFromInt(to)})
				return err
			})
		}
		play(t, db, want)
	}
}

func TestRetentionKeepsTheEarlierLinesOfALongPeriod(t *testing.T) {
	const record = `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('t', 'last', $1, current_date - $2::int)`
	db := pgtest.Migrated(t)
	db.Exec(t, everyAggregate+`; INSERT INTO weir.edges VALUES
		('t', current_date - 100, 'period'), ('t', current_date - 80, 'price'), ('t', current_date + 200, 'period')`)
	c := cutter(t, db.URL())
	for i, level := range []int{8, 9, 11} {
		db.Exec(t, settle+`; SELECT weir.trim_windows('0')`)
		db.Exec(t, record, level, 90-40*i)
		emitted(t, db, c, "")
	}
	if got := text(t, db.Pool(), `SELECT payload ->> 'value' FROM weir.outbox`); got != "3" {
		t.Errorf("want 11 less the 8 of the first line, got %s", got)
	}
}

func TestLaterLevelHoldsInAnAttachedTable(t *testing.T) {
	d := newDiary(t)
	d.Exec(t, `INSERT INTO facts (tenant_key, meter, value, at) SELECT 't', 'last', unnest('{4,2,3}'::int[]), at('9:00')`)
	for _, state := range []string{"uncounted", "counted"} {
		if got := text(t, d.Pool(), `SELECT total::text FROM weir.usage_so_far('t', 'last', at('9:00'))`); got != "3" {
			t.Errorf("%s: want 3, got %s", state, got)
		}
		cutAll(t, d.facts)
	}
}
