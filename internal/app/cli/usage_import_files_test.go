package cli

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/weir-relay/weir/internal/billing/bulk"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// wantsRecorded checks the tenants, values and times that a meter has in weir.usage.
func wantsRecorded(t *testing.T, db *pgtest.DB, meter, want string) {
	t.Helper()
	var got string
	must(db.Pool().QueryRow(t.Context(), `SELECT coalesce(string_agg(concat_ws(' ', tenant_key, value, to_char(at AT TIME ZONE 'UTC', 'HH24:MI')), '; '
		ORDER BY at, value), '') FROM weir.usage WHERE meter = $1`, meter).Scan(&got))
	if got != want {
		t.Errorf("%s: want %q, got %q", meter, want, got)
	}
}

// A file gives the rows of the clean file, or nothing until it gets the flag that the message names.
func TestUsageImportOfSavedFiles(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	const clean = "tenant_key,meter,value,at\nann,METER,2048,2026-03-01T09:15:00Z\nbob,METER,7.25,2026-03-01T11:45:00Z\n"
	const rows = "ann 2048 09:15; bob 7.25 11:45"
	with := func(pairs ...string) func(string) string { return strings.NewReplacer(pairs...).Replace }
	whole := func(text string) func(string) string { return with(clean, text) }
	for name, tt := range map[string]struct {
		change, encode func(string) string
		flags          []string // without which nothing is recorded
		want           string
	}{
		"empty-row.csv":  {change: with("\nbob", "\n,,,\nbob")},
		"semicolons.csv": {change: with(",", ";", "2048", "2.048", "7.25", "7,25", "tenant", "\ufefftenant")},
		"thousands.csv":  {change: with(",", ";", "2048", "2.048", "7.25", "7"), flags: []string{"--decimal", "comma"}, want: "ann 2048 09:15; bob 7 11:45"},
		"spaces.csv":     {change: with("ann", "ann ", "METER", " METER")},
		"psql.csv":       {change: with("1T", "1 ", "Z", "+00")},
		"bigquery.csv":   {change: with("1T", "1 ", "Z", ".000000 UTC")},
		"no-zone.csv":    {change: with("1T", "1 ", "Z", ""), flags: []string{"--zone", "Europe/Berlin"}, want: "ann 2048 08:15; bob 7.25 10:45"},
		"header.csv":     {change: with("tenant_key,meter,value", "Tenant Key,Meter,VALUE ")},
		"title.csv":      {change: with("tenant", "March,,,\n,,,\ntenant")},
		"nulls.csv":      {change: with(",at", ",at,event_id", "Z", "Z,NULL"), flags: []string{"--null", "NULL"}},
		"null-keys.csv":  {change: with(",at", ",at,key", "Z", `Z,\N`), flags: []string{"--null", `\N`}},
		"no-value.csv":   {change: with(",value", "", ",2048", "", ",7.25", ""), want: "ann 1 09:15; bob 1 11:45"},
		"numbers.ndjson": {want: "41 2048 09:15; 42 7.25 11:45", change: whole(
			`{"tenant_key": 41, "meter": "METER", "value": 2048, "at": "2026-03-01T09:15:00+00:00", "event_id": 1001}` + "\n" +
				`{"tenant_key": 42, "meter": "METER", "value": 7.25, "at": "2026-03-01T11:45:00+00:00", "event_id": 1002}`)},
		"renamed.csv": {change: with("tenant_key", "customer"), flags: []string{"--column", "customer=tenant_key"}},
		"more.csv":    {change: with("\n", ",note\n"), flags: []string{"--ignore", "note"}},
		"latin.csv":   {change: with("bob", "J\xfcrgen"), flags: []string{"--encoding", "windows-1252"}, want: "ann 2048 09:15; Jürgen 7.25 11:45"},
		"tabs.tsv":    {change: with(",", "\t")},
		"unicode.txt": {change: with(",", "\t", "\n", "\r\n"), encode: func(text string) string {
			text, _ = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
			return text
		}},
		"export.csv.gz": {change: with(), encode: func(text string) string {
			var b bytes.Buffer
			w := gzip.NewWriter(&b)
			fmt.Fprint(w, text)
			must(w.Close())
			return b.String()
		}},
		"array.json": {want: "41 2048 09:15; 42 7.25 11:45", change: whole(`[
			{"tenant_key": 41, "meter": "METER", "value": 2048, "at": "2026-03-01T09:15:00Z", "event_id": 1},
			{"tenant_key": 42, "meter": "METER", "value": 7.25, "at": "2026-03-01T11:45:00Z", "event_id": 2}]`)},
	} {
		text := strings.ReplaceAll(tt.change(clean), "METER", name)
		if tt.encode != nil {
			text = tt.encode(text)
		}
		args := []string{"usage", "import", saved(t.TempDir(), name, text)}
		if tt.flags != nil {
			if r := c.run(args...); r.code == exitOK || !strings.Contains(r.stderr, tt.flags[0]) {
				t.Errorf("%s: want a refusal that names %s, got %d, %s", name, tt.flags[0], r.code, r.stderr)
			}
			wantsRecorded(t, db, name, "")
		}
		c.run(append(args, tt.flags...)...).wants(exitOK, "2 recorded")
		if tt.want == "" {
			tt.want = rows
		}
		wantsRecorded(t, db, name, tt.want)
	}
	c.stdin = `{"tenant_key": "41", "meter": "numbers.ndjson", "value": 2048, "at": "2026-03-01T09:15:00Z", "event_id": "1001"}`
	c.run("usage", "import").wants(exitOK, "0 recorded, 1 already there")
	c.stdin = strings.ReplaceAll(clean, ",", "\t")
	c.run("usage", "import", "--name", "piped", "--delimiter", `\t`).wants(exitOK, "2 recorded")
	c.stdin = clean
	c.run("usage", "import", "-", "--name", "piped").wants(exitOK, "0 recorded, 2 already there")
	wantsRecorded(t, db, "METER", rows)
}

func TestEnqueueOfSavedFiles(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	at := time.Now().UTC().Add(-time.Hour)
	c.stdin = "Tenant Key;Subject Ref;Payload.Customer;Payload.Meter;Payload.Value;Payload.Timestamp\n" +
		"t;a;cus_1;m;2.048;" + at.Format(time.DateTime) + "+00\nt;b;cus_1;m;7,25;" + fmt.Sprint(at.Unix())
	args := []string{"enqueue", "--mode", "test", "--mapping-version", "1"}
	c.run(args...).wants(exitOK, "2 enqueued")
	var got string
	must(db.Pool().QueryRow(t.Context(), `SELECT string_agg(concat_ws(' ', payload->>'value', payload->>'timestamp'), ' ' ORDER BY id) FROM weir.outbox`).Scan(&got))
	if want := fmt.Sprintf("2048 %s 7.25 %[1]s", at.Format(time.RFC3339)); got != want {
		t.Errorf("want %s, got %s", want, got)
	}
	c.stdin = strings.Replace(c.stdin, "7,25", "7,5", 1)
	c.run(append(args, "--dry-run")...).wants(exitFindings, "0 enqueued, 1 already there, 1 already there with another payload")
}

// importer imports files of one name, whose lines differ in their value. Before each run it makes a dry run, which must
// give the same result.
type importer struct {
	*cli
	db  *pgtest.DB
	dir string
}

func newImporter(t *testing.T) importer {
	c, db := onDatabase(t)
	return importer{c, db, t.TempDir()}
}

func (im importer) values(values string, flags ...string) *result {
	text := "tenant_key;meter;value;at\n"
	for value := range strings.FieldsSeq(values) {
		text += "t;m;" + value + ";2026-03-01T12:00:00Z\n"
	}
	return im.file(saved(im.dir, "march.csv", text), flags...)
}

func (im importer) file(path string, flags ...string) *result {
	im.t.Helper()
	args := append([]string{"usage", "import", path, "--batch", "2"}, flags...)
	before := usageRows(im.t, im.db)
	dry := im.run(append(args, "--dry-run")...)
	if after := usageRows(im.t, im.db); after != before {
		im.t.Errorf("a dry run has changed %s to %s", before, after)
	}
	r := im.run(args...)
	if _, counts, _ := strings.Cut(r.stdout, ": "); dry.code != r.code || dry.stderr != r.stderr || !strings.HasSuffix(dry.stdout, counts) {
		im.t.Errorf("the dry run says %d, %s%s, the real one %d, %s%s", dry.code, dry.stdout, dry.stderr, r.code, r.stdout, r.stderr)
	}
	return r
}

func (im importer) has(values string) {
	im.t.Helper()
	if got := strings.NewReplacer(" {}", "", ";", "").Replace(usageRows(im.t, im.db)); got != values {
		im.t.Errorf("want the values %s, got %s", values, got)
	}
}

// correct replaces a text in a file.
func correct(path, from, to string) {
	text, err := os.ReadFile(path)
	must(err)
	must(os.WriteFile(path, bytes.ReplaceAll(text, []byte(from), []byte(to)), 0o600))
}

func TestUsageImportOfChangedFiles(t *testing.T) {
	t.Parallel()
	im := newImporter(t)
	im.values("1 oops 2 2").wants(exitFindings, "3 recorded")
	im.values("2 2,00 1").wants(exitOK, "0 recorded, 3 already there")
	im.values("4 1 3 2 2 2").wants(exitOK, "3 recorded, 3 already there")
	im.values("2 4").wants(exitOK, "0 recorded")
	im.values("5 1 3 2 2 2").wants(exitFindings, "lacks 1 event recorded", "doesn't recognise: 2.", "--append", "Nothing was recorded.")
	im.has("1 2 2 2 3 4")
	im.values("5 1", "--append").wants(exitOK, "1 recorded, 1 already there")
	im.values("5 1").wants(exitOK, "0 recorded")
	im.file(saved(im.dir, "march.csv", "tenant_key,meter,value,at,event_id\nt,m,1,2026-03-01T12:00:00Z,a")).wants(exitFindings, "Nothing was recorded.")
	im.has("1 2 2 2 3 4 5")
}

// Release 0.2.0 recorded a line as "line N", and took NULL for an id.
func TestUsageImportAfterARelease(t *testing.T) {
	t.Parallel()
	im := newImporter(t)
	for id, value := range map[string]string{"line 2": "1", "line 4": "1.734"} {
		im.db.Exec(t, `SELECT weir.record_usage('t', 'm', $1::text::numeric, $2, '2026-03-01T12:00:00Z', source => 'import/march.csv')`, value, id)
	}
	im.values("1 1.734 2,5").wants(exitFindings, "line 4, as weir 0.2.0 read it", "Nothing was recorded.")
	im.values("2,5 1,734 1").wants(exitOK, "1 recorded, 2 already there")
	im.db.Exec(t, `SELECT weir.record_usage('t', 'm', 5, 'NULL', '2026-03-01T12:00:00Z')`)
	nulls := saved(im.dir, "nulls.csv", "tenant_key,meter,value,at,event_id\n"+strings.Repeat("t,m,5,2026-03-01T12:00:00Z,NULL\n", 2))
	im.file(nulls, "--null", "NULL").wants(exitOK, "1 recorded, 1 already there")
	im.file(nulls, "--null", "NULL").wants(exitOK, "0 recorded, 2 already there")
	im.has("1 1.734 2.5 5 5")
}

func TestUsageImportOfRefusedLines(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	im := newImporter(t)
	first, second := filepath.Join(im.dir, "first.ndjson"), filepath.Join(im.dir, "second.ndjson")
	im.values("1,5 oops huh", "--errors", first).wants(exitFindings, "1 recorded", "2 invalid")
	correct(first, "oops", "1,5") // equal to a line that is recorded, and yet another event
	im.file(first).wants(exitFindings, "1 recorded", "1 invalid")
	im.file(first).wants(exitFindings, "0 recorded, 1 already there")

	im.values("1,5 oops huh", "--errors", second).wants(exitFindings, "0 recorded")
	correct(second, "oops", "1,5")
	im.file(second).wants(exitFindings, "0 recorded, 1 already there")

	im.values("1,5 1,5 2.048").wants(exitOK, "1 recorded, 2 already there")
	correct(first, "huh", "2.048")
	im.file(first).wants(exitOK, "0 recorded, 2 already there")
	correct(first, "2.048", "3")
	im.file(first).wants(exitFindings, "Nothing was recorded.")
	im.has("1.5 1.5 2048")
}

func TestUsageImportOfRepeatedIDs(t *testing.T) {
	t.Parallel()
	im := newImporter(t)
	a, b := `,"event_id":"a"`, `,"event_id":"b"`
	im.db.Exec(t, `SELECT weir.record_usage('t1', 'm', 9, 'c', '2026-03-01T12:00:00Z', '{"r": "eu"}', 'k')`)
	var got bulk.Summary
	im.file(saved(im.dir, "ids.ndjson", strings.Join([]string{event("1", a), event("5", a), event("2", b), event("2.0", b), event("1", a), event("3", b),
		event("9", `,"event_id":"c","key":"k","dimensions":{"r":"eu"}`)}, "\n"))).wants(exitFindings, "line 2: is recorded with other", "line 6: is recorded with other")
	im.run("usage", "import", filepath.Join(im.dir, "ids.ndjson"), "--json").json(&got)
	if want := (bulk.Summary{Read: 7, Existing: 5, Mismatched: 2}); got != want {
		t.Errorf("want %+v, got %+v", want, got)
	}
	im.has(`1 2 9 {"r": "eu"} k`)
}

func TestUsageBackfill(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	im := newImporter(t)
	forget := func() {
		im.db.Exec(t, `UPDATE weir.usage_memory SET since = now()`)
		im.db.Exec(t, `DELETE FROM weir.usage_events WHERE at < (SELECT since FROM weir.usage_memory)`)
	}
	forget()
	im.values("1 2 3").wants(exitFindings, "line 2: happened too long ago", "add --backfill", "0 recorded")
	im.values("1 2 3", "--backfill").wants(exitOK, "3 recorded")
	im.values("1 2 3", "--backfill").wants(exitOK, "0 recorded")
	im.values("1 2 3").wants(exitOK, "0 recorded")
	ids := saved(im.dir, "ids.ndjson", event("4", `,"event_id":"a"`))
	im.file(ids).wants(exitFindings, "add --backfill")
	im.file(ids, "--backfill").wants(exitOK, "1 recorded")
	im.file(ids, "--backfill").wants(exitOK, "0 recorded")

	forget()
	im.file(ids, "--backfill").wants(exitFindings, "forgotten: 1.", "Nothing was recorded.")
	im.values("1 2 3 5", "--backfill").wants(exitFindings, "forgotten: 2, 3, 4.", "Nothing was recorded.")
	im.values("1 2 3 5", "--backfill", "--append").wants(exitFindings, "an earlier import of this name", "0 recorded")
	im.values("5", "--backfill", "--name", "rest").wants(exitOK, "1 recorded")
	im.has("1 2 3 4 5")
}

func TestUsageImportRefusesWhatCantBeBilled(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	configure(t, c, `usage: {meters: {m: {aggregate: sum, dimensions: [region]}}}`)
	now := time.Now().UTC()
	line := func(tenant, value string, at time.Time, region string) string {
		return strings.Join([]string{tenant, "m", value, at.Format(time.RFC3339), region}, ",") + "\n"
	}
	c.stdin = "tenant_key,meter,value,at,dimensions.region\n" + line("t", "", now, "") + line("t\u200b", "1", now, "") +
		line("t", "1", now, strings.Repeat("x", 101)) + line("t", "1", now.AddDate(1, 0, 0), "") + line("t", "1", now.AddDate(0, 0, -36), "") +
		line("t", "2", now.AddDate(0, 0, -30), "eu")
	c.run("usage", "import", "--name", "n").wants(exitFindings, "line 2: value is empty", "line 3: tenant_key", "line 4: dimensions", "line 5: at", "line 6: at", "1 recorded")
	if got, want := usageRows(t, db), `2 {"region": "eu"}`; got != want {
		t.Errorf("want %s, got %s", want, got)
	}
}

// Batches that follow one of new items are copied. Their rows are the same, and so is what becomes of a repeat.
func TestEnqueueCopies(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	line := func(ref, value string) string {
		return fmt.Sprintf("t,%s,test,1,cus_1,m,%s,%d\n", ref, value, time.Now().Unix()/86400*86400)
	}
	a, b := line("a", "1"), line("b", "1")
	c.stdin = "tenant_key,subject_ref,mode,mapping_version,payload.customer,payload.meter,payload.value,payload.timestamp\n" +
		a + b + a + strings.Replace(a, ",a,", ",c,", 1) + strings.Replace(b, ",m,1,", ",m,2,", 1)
	c.run("enqueue", "--batch", "1").wants(exitFindings, "3 enqueued, 1 already there, 1 already there with another payload")
	var kinds int
	must(db.Pool().QueryRow(t.Context(), `SELECT count(DISTINCT (subject_kind, exporter, destination_account, payload - 'timestamp', order_key, source,
		traceparent, quarantine_reason)) FROM weir.outbox`).Scan(&kinds))
	if n := countItems(t, db); n != 3 || kinds != 1 {
		t.Errorf("want 3 items that differ only in their subject, got %d of %d kinds", n, kinds)
	}
}
