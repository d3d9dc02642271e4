package follow

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

const (
	burstRows = 1000
	// mostWorkForARow is what the plans may handle for each row. A statement that reads half of the rows once for each
	// of the others handles more.
	mostWorkForARow = 200
	// workForAPair comes on top for a deleted row and its successor, which pass the windows of weir.match_reinserted.
	workForAPair = 100

	burst        = `INSERT INTO jobs SELECT i, 100, 'a', now() - i * interval '1 ms' FROM generate_series(1, $rows) i;`
	burstAtOnce  = `INSERT INTO jobs SELECT generate_series(1, $rows), 100;`
	burstOfModel = `INSERT INTO jobs (id, n, model) SELECT generate_series(1, $rows), 100, 'new';`
)

// In each story a relay meets all rows at once. The steps are transactions, and the result is as in comparisonStories.
var burstStories = map[string]struct {
	tables, entry string
	steps         []string
	result        string
	short         bool
}{
	"half of the rows are deleted": {short: true,
		steps: []string{burst, `DELETE FROM jobs WHERE id % 2 = 0`}, result: "a 100000"},
	"rows are moved": {
		steps: []string{burst, reinsert}, result: "a 100000 !taken_back"},
	"rows of one time with a price are moved": {tables: rateTables, entry: byRate,
		steps: []string{burstAtOnce, reinsert}, result: "a 300000 !taken_back"},
	"old rows are moved": {
		steps: []string{
			`INSERT INTO jobs SELECT generate_series(1, $rows), 1, 'a', now() - interval '4d'`,
			`SELECT weir.review_rows(0)`, `SELECT weir.settle_waiting('jobs', 'old', 'infinity', true)`, reinsert,
		}, result: "a 1000 !taken_back"},
	"rows are copied to new ids": {
		steps:  []string{burst, `INSERT INTO jobs SELECT -id, n, account, at FROM jobs; DELETE FROM jobs WHERE id > 0`},
		result: "a 100000 !reinserted"},
	"rows of one time are copied to new ids, and deleted later": {
		steps:  []string{burstAtOnce, `INSERT INTO jobs SELECT -id, n, account, at FROM jobs`, `DELETE FROM jobs WHERE id > 0`},
		result: "a 100000 !reinserted"},
	"rows return under new ids after a TRUNCATE": {
		steps:  []string{burst, backUp + `TRUNCATE jobs`, `INSERT INTO jobs SELECT -id, n, account, at FROM backup`},
		result: "a 100000 !reinserted"},
	"rows get another unit": {
		steps: []string{burst, `UPDATE jobs SET n = n * 1000`}, result: "a 100000 !old"},
	"rows of one time get new ids unseen": {
		steps: []string{burstAtOnce, `unseen UPDATE jobs SET id = -id, n = n + id % 2`}, result: "a 100000 !missed"},
	"offered rows change again": {
		steps:  []string{burst, `unseen UPDATE jobs SET n = 130`, `compare`, `unseen UPDATE jobs SET n = 110`},
		result: "a 100000 !missed"},
	"rows with a price are refunded": {tables: rateTables, entry: byRate,
		steps: []string{burst, `UPDATE rates SET rate = 5; UPDATE jobs SET ok = id % 2 = 0`}, result: "a 150000"},
	"a price is missing": {tables: rateTables, entry: byRate,
		steps: []string{burstOfModel}, result: "!unpriced"},
	"a price comes late": {tables: rateTables, entry: byRate,
		steps: []string{burstOfModel, `INSERT INTO rates VALUES ('new', 5)`}, result: "!missed"},
	"a third of the newer rows lose their quantity": {
		steps: []string{`INSERT INTO jobs SELECT i, CASE WHEN i % 3 > 0 OR i > $rows * 0.6 THEN 1 END, 'a', now() - i * interval '4 min'
			FROM generate_series(1, $rows) i`}, result: "a 800 !stopped"},
	"a data migration rewrites the rows": {
		steps: []string{burst, `SET LOCAL weir.moving = on; UPDATE jobs SET n = id % 2`}, result: "a 100000"},
	"tenants come late": {tables: plain + chats, entry: lookup,
		steps: []string{
			`INSERT INTO jobs SELECT generate_series(1, $rows), 1, 'z'`, `INSERT INTO chats VALUES ('z', 'c')`,
		}, result: "c 1000"},
	"running rows are resized": {tables: rateTables, entry: bySize,
		steps: []string{burst, `UPDATE rates SET rate = 2`}, result: "!resized"},
	"offered running rows are compared again": {tables: rateTables, entry: bySize,
		steps: []string{burstOfModel, `INSERT INTO rates VALUES ('new', 5)`, `compare`}, result: "!missed"},
}

func TestWorkOfARelayGrowsWithTheRows(t *testing.T) {
	for name, story := range burstStories {
		// On a quiet day Postgres analyzes empty tables, and after a burst full ones.
		for _, analyzed := range effort.Pick([]string{"empty"}, []string{"empty", "full", "never"}) {
			t.Run(name+"/"+analyzed, func(t *testing.T) {
				if !story.short {
					pgtest.Long(t)
				}
				a := newApp(t, cmp.Or(story.tables, plain))
				a.follow(cmp.Or(story.entry, events))
				if analyzed == "empty" {
					a.analyze()
				}
				for _, step := range story.steps {
					a.step(strings.ReplaceAll(step, "$rows", fmt.Sprint(burstRows)))
				}
				if analyzed == "full" {
					a.analyze()
				}

				work := relaytest.Measure(t, a.db.URL(), a.upkeepAndCompare)
				t.Logf("%d rows handled", work.Rows)
				most := int64(mostWorkForARow)
				if strings.HasSuffix(story.result, "!reinserted") || strings.HasSuffix(story.result, "!taken_back") {
					most += workForAPair
				}
				if int64(work.Rows) > most*burstRows {
					t.Errorf("the plans handled %d rows for %d, and %d of them in:\n%s",
						work.Rows, burstRows, work.HeaviestRows, work.Heaviest)
				}
				bill, problems, _ := strings.Cut(story.result, "!")
				a.reports(problems)
				if story.entry != bySize { // a running row's bill grows while the test runs
					a.is(billSQL, strings.TrimSpace(bill))
				}
			})
		}
	}
}

// analyze does what autovacuum does to the tables of followed rows.
func (a *app) analyze() {
	a.exec(`VACUUM ANALYZE jobs, weir.usage, weir.waiting_usage, weir.row_shares, weir.row_notes, weir.spans,
		weir.compared_rows, weir.row_differences, weir.repeated_usage`)
}

func (a *app) step(step string) {
	a.Helper()
	if sql, isUnseen := strings.CutPrefix(step, "unseen "); isUnseen {
		a.unseen(sql)
	} else if step == "compare" {
		a.compare()
	} else {
		a.exec(step)
	}
}

// upkeepAndCompare makes the calls of Upkeep and Comparer on one connection.
func (a *app) upkeepAndCompare(conn *pgx.Conn) {
	call := func(sql string, args ...any) string {
		result, err := fetch.Value[string](a.Context(), conn, sql, sql, args...)
		a.must(err)
		return result
	}
	call(`SELECT weir.review_rows(0)::text`)
	call(`SELECT weir.measure_changes(2000)::text`)
	pass := call(`SELECT weir.begin_comparison(source, meter, began_at)::text
		FROM weir.followed_meters LEFT JOIN weir.comparisons USING (source, meter)`)
	for more := "true"; more == "true"; {
		more = call(`SELECT weir.continue_comparison($1, 32)::text`, pass)
	}
	call(`SELECT weir.finish_comparison($1)::text`, pass)
}
