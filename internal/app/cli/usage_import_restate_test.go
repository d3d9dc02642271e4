package cli

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// export imports lines of "DAY,VALUE" in March, with an id behind them if the first has one.
func (im importer) export(name, lines string, flags ...string) *result {
	im.t.Helper()
	text := "tenant_key,meter,at,value"
	if strings.Count(strings.Fields(lines)[0], ",") == 2 {
		text += ",event_id"
	}
	for line := range strings.FieldsSeq(lines) {
		text += "\nt,m,2026-03-0" + strings.Replace(line, ",", "T00:00:00Z,", 1)
	}
	return im.file(saved(im.dir, name, text), flags...)
}

// days checks the total of each day that has one, and the number of rows.
func (im importer) days(want string, rows int) {
	im.t.Helper()
	var got string
	var n int
	must(im.db.Pool().QueryRow(im.t.Context(), `
		SELECT string_agg(day || ',' || total, ' ' ORDER BY day) FILTER (WHERE total <> 0), sum(n)
		  FROM (SELECT extract(day FROM at AT TIME ZONE 'UTC') AS day, sum(value) AS total, count(*) AS n FROM weir.usage GROUP BY 1) d`).Scan(&got, &n))
	if got != want || n != rows {
		im.t.Errorf("want %s in %d rows, got %s in %d", want, rows, got, n)
	}
}

func TestUsageImportRestatesAnExport(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	im := newImporter(t)
	im.export("daily.csv", "1,700 2,500").wants(exitOK)
	im.export("daily.csv", "1,700 2,900 3,140").wants(exitFindings, "--restate")
	im.export("daily (1).csv", "2,900", "--restate").wants(exitFindings, "nothing to restate", "--name")
	im.export("daily (1).csv", "1,700 2,900 3,140", "--restate", "--name", "daily").wants(exitOK, "1 recorded", "1 raised, 0 lowered")
	im.export("daily.csv", "1,700 2,900 3,140", "--restate").wants(exitOK, "0 recorded, 3 already there")
	im.days("1,700 2,900 3,140", 5)

	im.export("daily.csv", "1,700 2,9oo 3,140", "--restate").wants(exitFindings, "can't be read: 3.")
	im.export("daily.csv", "2,900 3,200", "--restate").wants(exitFindings, "--restate-from 2026-03-02T00:00:00Z")
	im.days("1,700 2,900 3,140", 5)
	im.export("daily.csv", "1,5 2,900 3,200", "--restate-from", "2026-03-02T00:00:00Z").wants(exitOK, "1 of them left out")
	im.days("1,700 2,900 3,200", 7)

	for range 2 { // one row shrinks to what it was, one moves, and one is split
		im.export("daily.csv", "1,600 1,100.5 2,500 4,200", "--restate").wants(exitOK)
		im.days("1,700.5 2,500 4,200", 14)
	}
	im.db.Exec(t, `SET LOCAL session_replication_role = replica; DELETE FROM weir.usage WHERE abs(value) = 500`)
	im.export("daily.csv", "1,700.5 2,800 4,200", "--restate").wants(exitFindings, "usage.keep")
}

// Postgres hashes 5 and -5 alike.
func TestUsageImportTellsALineFromItsNegative(t *testing.T) {
	t.Parallel()
	im := newImporter(t)
	im.export("daily.csv", "1,5 2,1").wants(exitOK)
	im.export("daily.csv", "1,-5 2,1").wants(exitFindings, "lacks 1 event")
	im.export("daily.csv", "1,-5 1,5 2,1").wants(exitOK, "1 recorded")
	im.days("2,1", 3)
}

// The differences to a line with an id are found under any name.
func TestUsageImportRestatesLinesWithIDs(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	im := newImporter(t)
	im.export("mon.csv", "1,1200,a").wants(exitOK)
	im.export("tue.csv", "1,1740,a").wants(exitFindings, "--restate")
	for _, name := range []string{"tue.csv", "wed.csv", "wed.csv"} {
		im.export(name, "1,1740,a 2,5,b", "--restate").wants(exitOK)
		im.days("1,1740 2,5", 4)
	}
	im.export("wed.csv", "1,1200,a 1,1740,a 2,5,b", "--restate").wants(exitFindings, "one line for each id")
	im.export("tue.csv", "1,1740,a 2,9,c", "--restate").wants(exitFindings, "lacks event ids")
	for range 2 {
		im.export("wed.csv", "1,1200,a 3,6,b 3,6,b", "--restate").wants(exitOK)
		im.days("1,1200 3,6", 8)
	}
}

func TestUsageImportRestatesOnlyWhatItKnows(t *testing.T) {
	t.Parallel()
	im := newImporter(t)
	im.export("daily.csv", "1,10 2,20").wants(exitOK)
	im.export("daily.csv", "1,15 2,20", "--restate").wants(exitOK)
	im.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, payload) VALUES ('m', 'max', 'test', '{"meter": "m"}')`)
	im.export("daily.csv", "1,15 2,25", "--restate").wants(exitFindings, "only on a sum meter")
	im.db.Exec(t, `DELETE FROM weir.meters; UPDATE weir.usage_memory SET since = '2026-03-02Z'`)
	im.export("daily.csv", "1,18 2,25", "--restate").wants(exitFindings, "usage.dedupe_window", "--restate-from")
	im.export("daily.csv", "1,18 2,25", "--restate-from", "2026-03-02T00:00:00Z").wants(exitOK)
	im.days("1,15 2,25", 6)
}

func TestUsageImportKnowsRestatedLines(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	im := newImporter(t)
	im.export("daily.csv", "1,1200 2,30").wants(exitOK)
	im.export("daily.csv", "1,1740", "--restate").wants(exitOK, "1 raised, 1 lowered")
	im.export("daily.csv", "1,1740").wants(exitOK, "0 recorded")
	im.export("daily (1).csv", "1,1740").wants(exitFindings, `--name daily.`)
	im.export("daily.csv", "1,1740 3,7", "--append").wants(exitOK, "1 recorded")
	im.export("daily.csv", "1,1200", "--append").wants(exitFindings, "outdated export: 2.")
	im.export("daily.csv", "1,1740 2,30 3,7").wants(exitFindings, "outdated export: 3.")
	im.days("1,1740 3,7", 6)
	im.export("other.csv", "1,1 3,1").wants(exitOK)
	im.export("daily.csv", "1,1740 2,30 3,7", "--restate").wants(exitOK, "1 recorded")
	im.days("1,1741 2,30 3,8", 9)
}

func TestUsageImportKnowsTheLatestVersionOfAnID(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	im := newImporter(t)
	im.export("mon.csv", "2,5,a 2,-5,a").wants(exitFindings, "1 recorded", "1 already there with")
	im.export("mon.csv", "2,-5,a").wants(exitFindings, "--restate")
	im.export("tue.csv", "2,-5,a", "--restate").wants(exitOK, "1 lowered")
	im.export("wed.csv", "1,1,b 2,5,a 3,1,c").wants(exitFindings, "2 recorded", "--restate")
	im.export("thu.csv", "2,-5,a", "--append").wants(exitOK, "0 recorded")
	im.days("1,1 2,-5 3,1", 5)

	im.db.Exec(t, `UPDATE weir.usage_events SET negative = NULL WHERE event_id = 'b'`) // as earlier releases left it
	im.export("fri.csv", "1,1,b").wants(exitOK, "0 recorded")
	im.export("fri.csv", "1,4,b", "--restate").wants(exitOK)
	im.days("1,4 2,-5 3,1", 7)

	const record = `SELECT weir.record_usage('t', 'm', $1, 'd')`
	im.db.Exec(t, record, -5)
	im.db.Exec(t, record, -5)
	if _, err := im.db.Pool().Exec(t.Context(), record, 5); !pgerr.Is(err, "WE001") {
		t.Errorf("the opposite value under one id: %v", err)
	}
}

// Whatever the earlier exports were, the usage is that of the latest, and repeating it in any way adds nothing.
func TestUsageImportFollowsRandomExports(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for _, ids := range []string{"", ",a ,b ,c ,d"} {
		im := newImporter(t)
		random := rand.New(rand.NewPCG(1, 2))
		var flags []string
		for range 15 {
			var lines string
			var want, got [2]int
			for i := range 4 {
				day := random.IntN(2)
				value := random.IntN(5) - 2
				want[day] += value
				lines += fmt.Sprintf(" %d,%d", day+1, value)
				if ids != "" {
					lines += strings.Fields(ids)[i]
				}
			}
			im.export("daily.csv", lines, flags...).wants(exitOK)
			flags = []string{"--restate-from", "2026-03-01T00:00:00Z"}
			im.export("daily.csv", lines, "--append").wants(exitOK, "0 recorded")
			im.export("copy.csv", lines)
			must(im.db.Pool().QueryRow(t.Context(), `
				SELECT sum(value * (at < '2026-03-02Z')::int), sum(value * (at >= '2026-03-02Z')::int) FROM weir.usage`).Scan(&got[0], &got[1]))
			if got != want {
				t.Fatalf("after%s the days have %v", lines, got)
			}
		}
	}
}
