package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// lines imports a file whose lines have the given columns, and the same tenant, meter and time.
func (im importer) lines(name, columns, lines string, flags ...string) *result {
	im.t.Helper()
	text := "tenant_key,meter,at," + columns + "\n"
	for line := range strings.FieldsSeq(lines) {
		text += "t,m,2026-03-01T12:00:00Z," + line + "\n"
	}
	return im.file(saved(im.dir, name, text), flags...)
}

func TestUsageImportUnderOtherSpellings(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	im := newImporter(t)
	im.db.Exec(t, `SELECT weir.record_usage('t', 'm', 1, 'line 2', '2026-03-01T12:00:00Z', source => 'import/Dec (1).csv.gz')`)
	im.lines("dec (1).csv", "value", "1 2").wants(exitOK, "1 recorded, 1 already there")
	im.lines("DEC (1).TSV", "value", "1 2").wants(exitOK, "0 recorded")
	for _, name := range []string{"dec (1)", "dec (1).csv.gz"} {
		im.lines("fixed.csv", "value", "1 2", "--name", name).wants(exitOK, "0 recorded")
	}
	im.lines("fixed.csv", "value", "3", "--name", "eu/march.csv").wants(exitOK, "1 recorded")
	im.lines("fixed.csv", "value", "3 4", "--name", "us/march.csv").wants(exitFindings, `--name eu/march.`)
	im.lines("fixed.csv", "value", "3 4", "--name", "us/march.csv", "--append").wants(exitOK, "2 recorded")

	pipe, err := os.Open(filepath.Join(im.dir, "fixed.csv"))
	must(err)
	defer pipe.Close()
	im.run("usage", "import", fmt.Sprint("/dev/fd/", pipe.Fd())).wants(exitFindings, "add --name", "0 recorded")
	im.has("1 2 3 3 4")
}

// weir names the import that has the equal events, and no flag records them under the name of a third file.
func TestUsageImportUnderAWrongName(t *testing.T) {
	t.Parallel()
	im := newImporter(t)
	im.lines("eu.csv", "value", "1").wants(exitOK)
	im.lines("us.csv", "value", "2").wants(exitOK)
	im.lines("us (1).csv", "value", "2 3").wants(exitFindings, `--name us.`)
	im.lines("us (1).csv", "value", "2 3", "--name", "eu", "--append").wants(exitFindings, `"eu" seems wrong`, `--name us.`)
	im.lines("both.csv", "value", "1 2").wants(exitFindings, `--name eu and --name us.`)
	im.db.Exec(t, `UPDATE weir.usage_memory SET since = now(); DELETE FROM weir.usage_events WHERE at < now()`)
	if r := im.lines("us.csv", "value", "2", "--backfill"); r.code != exitFindings || strings.Contains(r.stderr, "--name") {
		t.Errorf("want a refusal that suggests no name, got %d, %s", r.code, r.stderr)
	}
	im.has("1 2")
}

func TestUsageImportOfDroppedIDs(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	im := newImporter(t)
	im.lines("f.csv", "value,event_id", "1,01 2,02 x,03").wants(exitFindings, "2 recorded")
	im.lines("f.csv", "value,event_id", "5, 2,02 x,03").wants(exitFindings, "lacks ids", "Nothing was recorded.")
	im.lines("f.csv", "value,event_id", "5, 2,02 x,03 6,04").wants(exitFindings, "lacks ids")
	im.lines("f (1).csv", "value,event_id", "1,1 2,2").wants(exitFindings, "forgotten: 2, 3.")
	im.lines("f.csv", "value,event_id", "1,01 2,02 3,03 4,").wants(exitOK, "2 recorded")
	im.lines("f.csv", "value,event_id", "1,01 2,02 3,03 4, 5, 6,04").wants(exitOK, "2 recorded")
	im.has("1 2 3 4 5 6")
}

// Release 0.2.0 recorded the first line with the id NULL, and took NULL for text in its other columns.
func TestUsageImportOfAMarkerAsID(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for _, source := range []string{"", "NULL"} {
		im := newImporter(t)
		im.db.Exec(t, `SELECT weir.record_usage('t', 'm', 5, 'NULL', '2026-03-01T12:00:00Z', key => 'NULL', source => $1)`, source)
		im.db.Exec(t, `UPDATE weir.usage_memory SET unnamed_until = now()`)
		for _, line := range []string{"5,NULL,NULL", "6,NULL,NULL", "5,,"} {
			im.lines("f.csv", "value,event_id,key", line, "--null", "NULL").wants(exitFindings, "0.2.0 took a text such as NULL", "Nothing was recorded.")
		}
		later := time.Now().Add(time.Hour).Format(time.RFC3339)
		im.file(saved(im.dir, "g.csv", "tenant_key,meter,value,at\nt,m,7,"+later)).wants(exitOK, "1 recorded")
		im.has("5 NULL 7")
	}
}

// Each refused line is an event of its own, in whichever part and round it is corrected.
func TestUsageImportOfRefusedLinesInParts(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	im := newImporter(t)
	refused, again := filepath.Join(im.dir, "bad.ndjson"), filepath.Join(im.dir, "again.ndjson")
	im.values("1 oops oops oops", "--errors", refused).wants(exitFindings, "1 recorded")
	text, err := os.ReadFile(refused)
	must(err)
	part := func(n int, value string) string {
		return saved(im.dir, "part.ndjson", strings.ReplaceAll(strings.Split(string(text), "\n")[n], "oops", value))
	}
	im.file(part(2, "huh"), "--errors", again).wants(exitFindings, "0 recorded")
	im.file(part(1, "7")).wants(exitOK, "1 recorded")
	im.file(part(1, "8")).wants(exitFindings, "Nothing was recorded.")
	correct(again, "huh", "7")
	im.file(again).wants(exitOK, "1 recorded")
	correct(refused, "oops", "7")
	im.file(refused).wants(exitOK, "1 recorded, 2 already there")
	im.file(part(0, "7")).wants(exitOK, "0 recorded")
	im.values("1 oops oops oops 9").wants(exitFindings, "is line 3,", "corrected it in an --errors file")
	im.values("1 7 7 7 9").wants(exitOK, "1 recorded")
	im.has("1 7 7 7 9")
}

func TestUsageImportOfADimensionInCapitals(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.stdin = "TENANT_KEY,METER,AT,DIMENSIONS.MODEL\nt,m," + time.Now().Format(time.RFC3339) + ",large"
	c.run("usage", "import", "--name", "n", "--dry-run").wants(exitOK, "1 recorded")
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, dimensions, payload) VALUES ('o', 'sum', 'test', '{Model}', '{"meter": "o"}')`)
	c.run("usage", "import", "--name", "n").wants(exitFindings, `"model" or "Model"`, "--column", "Nothing was recorded.")
	configure(t, c, `usage: {meters: {m: {dimensions: [model]}, n: {dimensions: [model]}}}`)
	c.run("usage", "import", "--name", "n").wants(exitOK, "1 recorded")
	if got, want := usageRows(t, db), `1 {"model": "large"}`; got != want {
		t.Errorf("want %s, got %s", want, got)
	}
}

// A copy of a file is recognised by its lines, whatever its name is.
func TestUsageImportOfACopy(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	im := newImporter(t)
	im.lines("march.csv", "value", "1 2 2").wants(exitOK, "3 recorded")
	for _, name := range []string{"march (1).csv", "march - Copy.csv", "march copy.csv", "march-v2.csv"} {
		im.lines(name, "value", "1 2 2").wants(exitFindings, "forgotten: 2, 3, 4.", `--name march.`, "--append", "Nothing was recorded.")
	}
	im.lines("with ids.csv", "value,event_id", "1,a").wants(exitFindings, "forgotten: 2.", `--name march.`)
	im.lines("march-v2.csv", "value", "1 2 2 3").wants(exitFindings, "forgotten: 2, 3, 4.")
	im.lines("march-v2.csv", "value", "1 2 2 3", "--name", "march").wants(exitOK, "1 recorded, 3 already there")
	im.has("1 2 2 3")

	// Files of several servers may share their times, and with a confirmation, lines.
	im.lines("east.csv", "value", "4 5").wants(exitOK, "2 recorded")
	im.lines("west.csv", "value", "5 6").wants(exitFindings, "forgotten: 2.")
	im.lines("west.csv", "value", "5 6", "--append").wants(exitOK, "2 recorded")
	im.lines("west.csv", "value", "5 6 7").wants(exitOK, "1 recorded, 2 already there")

	im.lines("ids.csv", "value,event_id", "8,b").wants(exitOK, "1 recorded")
	im.lines("without ids.csv", "value", "8").wants(exitFindings, "forgotten: 2.")
	im.has("1 2 2 3 4 5 5 6 7 8")
}

// Once the ids and the rows of an import are gone, weir still knows which times it has covered.
func TestUsageBackfillOfRemovedEvents(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	im := newImporter(t)
	im.lines("f.csv", "value,event_id", "1,a").wants(exitOK, "1 recorded")
	im.db.Exec(t, `UPDATE weir.usage_memory SET since = now(); DELETE FROM weir.usage_events WHERE at < now()`)
	im.lines("g.csv", "value,event_id", "2,b", "--backfill").wants(exitOK, "1 recorded") // the rows show that it is new
	im.db.Exec(t, `SET LOCAL session_replication_role = replica; DELETE FROM weir.usage WHERE value = 1`)
	im.lines("f.csv", "value,event_id", "1,a", "--backfill", "--append").wants(exitFindings, "an earlier import of this name", "0 recorded")
	im.lines("f (1).csv", "value,event_id", "1,a 2,b", "--backfill").wants(exitFindings, "ids and rows: 2.", "--append", "Nothing was recorded.")
	im.has("2")
	im.lines("rest.csv", "value,event_id", "3,c", "--backfill", "--append").wants(exitOK, "1 recorded")
	im.file(saved(im.dir, "f.csv", "tenant_key,meter,value,at,event_id\nt,m,4,2026-02-01T12:00:00Z,d"), "--backfill").wants(exitOK, "1 recorded")
	im.has("2 3 4")

	// Of release 0.2.0's imports, weir knows only the names.
	im.db.Exec(t, `INSERT INTO weir.usage_events VALUES ('import/old', 'span unknown', 0, now() + interval '300 days')`)
	im.lines("old.csv", "value", "5", "--backfill", "--append").wants(exitFindings, "an earlier import of this name", "0 recorded")
}

func TestUsageImportOfChangedIDs(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	im := newImporter(t)
	im.lines("f.csv", "value,event_id", "1,01 2,02").wants(exitOK, "2 recorded")
	im.lines("f.csv", "value,event_id", "1,1 2,2").wants(exitFindings, "forgotten: 2, 3.", "--append", "Nothing was recorded.")
	im.lines("f.csv", "value,event_id", "1,01 2,03 7,04").wants(exitFindings, "forgotten: 3.")
	im.lines("f.csv", "value,event_id,source", "1,01,api").wants(exitFindings, "forgotten: 2.")
	im.lines("f.csv", "value", "1 2").wants(exitFindings, "forgotten: 2, 3.")
	im.has("1 2")
	im.lines("f.csv", "value,event_id", "2,05 2,02").wants(exitOK, "1 recorded, 1 already there")
	im.lines("f.csv", "value,event_id", "3,06").wants(exitOK, "1 recorded")
	im.lines("f.csv", "value,event_id", "3,07", "--append").wants(exitOK, "1 recorded")
	im.lines("f.csv", "value,event_id", "3,07").wants(exitOK, "0 recorded")
	im.lines("g.csv", "value,event_id", "3,08 4,09").wants(exitOK, "2 recorded")
	im.has("1 2 2 3 3 3 4")

	// The times of a file are known only once the order of its dates is.
	const dates = "tenant_key,meter,value,at,event_id\nt,m,8,03/01/2026 10:00Z,ID\nt,m,9,03/13/2026 10:00Z,b"
	im.file(saved(im.dir, "us.csv", dates)).wants(exitOK, "2 recorded")
	im.file(saved(im.dir, "us.csv", strings.Replace(dates, "ID", "a", 1))).wants(exitFindings, "forgotten: 2.")
}

// Release 0.2.0 didn't note which file an id came from, took NULL for a source, and forgot names with their events.
func TestUsageImportOfUnnamedEvents(t *testing.T) {
	t.Parallel()
	im := newImporter(t)
	im.db.Exec(t, `SELECT weir.record_usage('t', 'm', 1, '01', '2026-03-01T12:00:00Z', source => 'NULL')`)
	im.db.Exec(t, `UPDATE weir.usage_memory SET unnamed_until = now()`)
	im.lines("f.csv", "value,event_id,source", "1,1,NULL", "--null", "NULL").wants(exitFindings, "forgotten: 2.")
	im.lines("f.csv", "value,event_id,source", "5,01,NULL", "--null", "NULL").wants(exitFindings, "line 2: is recorded with other")
	im.lines("f.csv", "value,event_id,source", "1,01,NULL 2,02,NULL", "--null", "NULL").wants(exitOK, "1 recorded, 1 already there")
	im.db.Exec(t, `UPDATE weir.usage_memory SET since = now(); DELETE FROM weir.usage_events`)
	im.lines("g.csv", "value", "1 3", "--backfill").wants(exitFindings, "forgotten: 2.")
	im.lines("g.csv", "value", "3", "--backfill").wants(exitOK, "1 recorded")
	im.has("1 2 3")
}

func TestUsageImportOfAMissingValue(t *testing.T) {
	t.Parallel()
	im := newImporter(t)
	refused := filepath.Join(im.dir, "bad.ndjson")
	im.file(saved(im.dir, "f.ndjson", event("9")+"\n"+strings.Replace(event("1"), `,"value":1`, "", 1)), "--errors", refused).wants(exitFindings, "1 recorded")
	im.file(refused).wants(exitFindings, "value is missing")
	im.has("9")
}

func TestEnqueueOfNumbersSavedAgain(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	at := time.Now().Unix()
	enqueue := func(lines ...string) *result {
		c.stdin = "tenant_key,payload.customer,payload.meter,payload.timestamp,subject_ref,mapping_version,payload.value\n"
		for _, line := range lines {
			c.stdin += fmt.Sprintf("t,cus_1,m,%d,%s\n", at, line)
		}
		return c.run("enqueue", "--mode", "test")
	}
	enqueue("a,1,5.50", "b,2.10,1").wants(exitOK, "2 enqueued")
	enqueue("a,1,5.5").wants(exitOK, "0 enqueued, 1 already there")
	enqueue("a,1.0,5.50", "a,1,5.05", "b,2.1,1", "c,1.0,1", "a,10,1").wants(exitFindings, "line 2: already exists with the mapping_version 1,",
		"line 3: item", "line 4: already exists with the mapping_version 2.10,", "2 enqueued")
	if n := countItems(t, db); n != 4 {
		t.Errorf("want 4 items, got %d", n)
	}
}
