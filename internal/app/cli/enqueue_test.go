package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/bulk"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// usage is a line of NDJSON.
func usage(ref, value string) string {
	return fmt.Sprintf(`{"tenant_key":"t1","subject_ref":%q,"mode":"test","mapping_version":"1","exporter":"free","payload":{"customer":"cus_1","meter":"m","value":%q}}`, ref, value)
}

func countItems(t *testing.T, db *pgtest.DB) (n int) {
	t.Helper()
	if err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.items`).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestEnqueue(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.stdin = usage("a", "1") + "\n" + usage("b", "2")
	c.run("enqueue").wants(exitOK, "2 records read: 2 enqueued, 0 already there, 0 already there with another payload, 0 invalid")
	c.run("enqueue", "-").wants(exitOK, "2 records read: 0 enqueued, 2 already there")
	c.stdin = usage("a", "99") + "\n" + usage("c", "3")
	c.run("enqueue").wants(exitFindings, "line 1: item 1 already exists with another payload", "1 enqueued, 0 already there, 1 already there with another payload")
	if n := countItems(t, db); n != 3 {
		t.Errorf("%d items, want 3", n)
	}
	var got bulk.Summary
	c.run("enqueue", "--json").json(&got)
	if got.Existing != 1 || got.Mismatched != 1 {
		t.Errorf("got %+v", got)
	}
}

// Whatever a line holds, it is reported with its number, and the good ones around it get in.
func TestEnqueueBadLines(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	input := []string{
		"\xef\xbb\xbf" + usage("first", "1") + "\r",
		"",
		"   \r",
		"not json",
		usage("trailing", "1") + " garbage",
		usage("two", "1") + usage("three", "1"),
		strings.Replace(usage("bytes", "1"), "cus_1", "cus_\xff", 1),
		`{"tenat_key":"x"}`,
		`[1,2]`,
		`null`,
		strings.Replace(usage("mode", "1"), `"test"`, `7.5`, 1),
		strings.Replace(usage("mode", "1"), `"test"`, `"prod"`, 1),
		strings.Replace(usage("nul", "1"), "cus_1", `cus_\u0000`, 1),
		strings.Replace(usage("overflow", "1"), `"value":"1"`, `"value":1e999999`, 1), // only Postgres finds this one
		`{"x":"` + strings.Repeat("y", 4<<20) + `"}`,
		usage("exact", "12345678901234567890.123456789"),
		usage("last", "1"),
	}
	file, refused := saved(t.TempDir(), "usage.ndjson", strings.Join(input, "\n")), filepath.Join(t.TempDir(), "bad.ndjson")
	r := c.run("enqueue", file, "--errors", refused).wants(exitFindings,
		"line 4: is not one JSON object", "line 5: is not one JSON object", "line 6: is not one JSON object",
		"line 7: is not valid UTF-8", `line 8: the key "tenat_key" isn't a field of an item; did you mean tenant_key?`,
		"line 9: is an array: need an object", "line 10: ", "line 11: mode is 7.5: need a string or a whole number",
		`line 12: mode is "prod": use live or test`, "line 13: payload holds", "line 14: ", "line 15: is longer than 4.0 MiB",
		"15 records read: 3 enqueued, 0 already there, 0 already there with another payload, 12 invalid")
	for _, line := range []string{"line 1:", "line 2:", "line 3:", "line 16:", "line 17:"} {
		if strings.Contains(r.stderr, line) {
			t.Errorf("%s is reported", line)
		}
	}
	if n := countItems(t, db); n != 3 {
		t.Errorf("%d items, want 3", n)
	}
	var value string
	if err := db.Pool().QueryRow(t.Context(), `SELECT payload->>'value' FROM weir.items WHERE subject_ref = 'exact'`).Scan(&value); err != nil || value != "12345678901234567890.123456789" {
		t.Errorf("value %s, %v", value, err)
	}

	text, err := os.ReadFile(refused)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	var bad struct {
		Line         int
		Error, Input string
	}
	if err := json.Unmarshal([]byte(lines[0]), &bad); err != nil || len(lines) != 12 || bad.Line != 4 || bad.Input != "not json" {
		t.Errorf("%d lines, the first %+v, %v", len(lines), bad, err)
	}
}

// A row that fails in Postgres takes none of its batch with it.
func TestEnqueueBisects(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, `ALTER TABLE weir.outbox ADD CONSTRAINT picky CHECK (subject_ref NOT IN ('r7', 'r8', 'r40'))`)
	var b strings.Builder
	for i := range 50 {
		fmt.Fprintln(&b, usage(fmt.Sprintf("r%d", i), "1"))
	}
	c.stdin = b.String()
	c.run("enqueue", "--batch", "20").wants(exitFindings, "line 8: ", "line 9: ", "line 41: ", "picky", "47 enqueued", "3 invalid")
	if n := countItems(t, db); n != 47 {
		t.Errorf("%d items, want 47", n)
	}
}

// A database that fails ends the command, and says how to go on.
func TestEnqueueStopsWhenTheDatabaseFails(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, `CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		IF NEW.subject_ref = 'r3' THEN PERFORM pg_terminate_backend(pg_backend_pid()); END IF; RETURN NEW; END $$`)
	db.Exec(t, `CREATE TRIGGER fail BEFORE INSERT ON weir.outbox FOR EACH ROW EXECUTE FUNCTION fail()`)
	c.stdin = strings.Join([]string{usage("r1", "1"), usage("r2", "1"), usage("r3", "1"), usage("r4", "1")}, "\n")
	c.run("enqueue", "--batch", "2").wants(exitFailed, "2 items up to line 2 are in the outbox. You can run the same command again")
	db.Exec(t, `DROP TRIGGER fail ON weir.outbox`)
	c.run("enqueue", "--batch", "2").wants(exitOK, "2 enqueued, 2 already there")
}

func TestEnqueueDefaults(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.stdin = `{"subject_ref":"a","payload":{}}` + "\n" + `{"subject_ref":"b","payload":{},"mode":"live"}`
	c.run("enqueue", "--tenant-key", "t", "--mode", "test", "--mapping-version", "9", "--exporter", "other", "--source", "s").wants(exitOK, "2 enqueued")
	var modes string
	err := db.Pool().QueryRow(t.Context(), `SELECT string_agg(mode || exporter || mapping_version || source, ' ' ORDER BY id) FROM weir.items`).Scan(&modes)
	if err != nil || modes != "testother9s liveother9s" {
		t.Errorf("got %s, %v", modes, err)
	}
}

func TestEnqueueCSV(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.stdin = "\xef\xbb\xbf" + `tenant_key,subject_ref,mode,mapping_version,payload.customer,payload.value,order_key` + "\r\n" +
		`t1,"a, with a comma",test,1,cus_1,0.10000000000000000001,k` + "\r\n" +
		`t1,b,test,1,"cus_` + "\n" + `2",7,` + "\r\n" +
		`t1,c,test` + "\r\n" +
		`t1,d"quote,test,1,cus,1,` + "\r\n" +
		`t1,e,test,1,cus_` + "\xff" + `,1,` + "\r\n" +
		"\r\n" +
		`t1,f,test,1,cus_3,1,` + "\r\n" +
		`t1,"never closed,test,1,x,1,` + "\r\n" + "lost,lost\r\n"
	c.run("enqueue", "--encoding", "utf-8", "--exporter", "free").wants(exitFindings,
		"line 5: has 3 columns, the header has 7", "line 6: ", "line 7: payload.customer is not valid UTF-8",
		"line 10: ", "runs on to line", "3 enqueued", "4 invalid")
	var got string
	err := db.Pool().QueryRow(t.Context(), `SELECT string_agg(concat_ws('|', subject_ref, payload->'value', order_key), ' ' ORDER BY id) FROM weir.items`).Scan(&got)
	if want := `a, with a comma|"0.10000000000000000001"|k b|"7" f|"1"`; err != nil || got != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}

func TestEnqueueRefusals(t *testing.T) {
	t.Parallel()
	c := newCLI(t, "WEIR_DATABASE_URL=postgres://127.0.0.1:1/d")
	for name, tt := range map[string]struct {
		stdin string
		args  []string
		want  string
	}{
		"column":      {"tenat_key,payload\n", []string{"--format", "csv"}, "did you mean tenant_key?"},
		"twice":       {"mode,mode\n", []string{"--format", "csv"}, `"mode" twice`},
		"two ways":    {"payload,payload.a\n", []string{"--format", "csv"}, "both payload and payload.a"},
		"colons":      {"mode:payload\n", []string{"--format", "csv"}, "--delimiter"},
		"delimiter":   {"", []string{"--format", "csv", "--delimiter", "::"}, "need one character"},
		"format":      {"", []string{"--format", "xml"}, "must be ndjson, csv or copy"},
		"extension":   {"", []string{"usage.xml"}, "usage.xml"},
		"no file":     {"", []string{"gone.ndjson"}, "gone.ndjson"},
		"batch":       {"", []string{"--batch", "0"}, "--batch 0"},
		"errors file": {"", []string{"--errors", "no/such/folder"}, "--errors"},
	} {
		t.Run(name, func(t *testing.T) {
			c.t, c.stdin = t, tt.stdin
			c.run(append([]string{"enqueue"}, tt.args...)...).wants(exitUsage, tt.want)
		})
	}
}

// --dry-run needs no database.
func TestEnqueueDryRun(t *testing.T) {
	t.Parallel()
	c := newCLI(t)
	c.stdin = usage("a", "1") + "\nnope\n"
	c.run("enqueue", "--dry-run").wants(exitFindings, "line 2: ", "2 records read: 1 valid, 1 invalid. Nothing was enqueued.")
}

// Bad input is told at the door, also without a database: with the line, the field and the mend.
func TestEnqueueTellsWhatCanNeverBeSent(t *testing.T) {
	t.Parallel()
	c := newCLI(t)
	for payload, want := range map[string]string{
		`{"customer":"cus_1","meter":"m","value":1,"timestamp":"%s"}`:                "0 invalid",
		`{"customer":"cus_1","meter":"m","value":1,"timestamp":"2026-03-01 12:00"}`:  "line 1: payload.timestamp names no time zone",
		`{"customer":"cus_1","meter":"m","value":1,"timestamp":1772366400000}`:       "write whole seconds, not milliseconds",
		`{"customer":"cus_1","meter":"m","value":0.30000000000000004,"timestamp":1}`: "value has more than 15 digits or 12 decimals: 0.30000000000000004: round it",
		`{"custmer":"cus_1","meter":"m","value":1,"timestamp":1}`:                    "customer is missing: set it to the id of Stripe's customer, as in cus_Q1; did you name it custmer?",
	} {
		c.stdin = `{"tenant_key":"t","subject_ref":"r","mode":"test","mapping_version":"1","payload":` +
			strings.Replace(payload, "%s", time.Now().UTC().Format(time.RFC3339), 1) + `}`
		code := exitFindings
		if want == "0 invalid" {
			code = exitOK
		}
		c.run("enqueue", "--dry-run").wants(code, want)
	}
}

// What weir list --json prints, weir enqueue reads: there already, or another item where a key was changed.
func TestListFeedsEnqueue(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	stage(t, db, "a", machine.Quarantined)
	c.stdin = c.run("list", "--json").wants(exitOK).stdout
	c.run("enqueue").wants(exitOK, "1 already there")
	c.stdin = strings.Replace(c.stdin, `"subject_ref":"a"`, `"subject_ref":"b"`, 1)
	c.run("enqueue").wants(exitOK, "1 enqueued")
	finds(t, db, `SELECT state FROM weir.items WHERE subject_ref = 'b'`, "pending") // the reason was the other item's
}

// weir replace puts corrected items in the place of held ones: all in one transaction, each naming the other.
func TestReplace(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	for _, ref := range []string{"a", "b"} {
		db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
			VALUES ('t', $1, 'test', '1', jsonb_build_object('custmer', 'cus_1', 'meter', 'm', 'value', 1, 'timestamp', now()))`, ref)
	}
	db.QuarantineMalformed(t)
	c.run("replace", "--tenant", "t").wants(exitOK, "Nothing to do", "--payload", "weir requeue")
	c.run("replace", "1").wants(exitFindings, "it is quarantined", "--payload", "weir requeue")
	c.run("replace", "--tenant", "t", "--payload", `{"customer": 7}`).wants(exitFindings, "customer is not a string", "none of the items can be replaced")
	c.run("replace", "--tenant", "t", "--payload", `{"customer": "cus_1", "customer": "cus_2"}`).wants(exitFindings, "customer is there twice")
	fix := []string{"replace", "--tenant", "t", "--payload", `{"customer": "cus_1", "custmer": null}`}
	token := tokenIn(c.run(fix...).wants(exitOK, "Would replace 2 items", "a~1").stdout)
	c.run("replace", "--yes", "--token", token, "--reason", "r").wants(exitUsage, "--payload")
	c.run("replace", "--tenant", "t", "--yes", "--token", token, "--reason", "r").wants(exitUsage)
	c.run(append(fix, "--limit", "1", "--yes", "--token", token, "--reason", "r")...).wants(exitFailed, "nothing was done")
	c.run(append(fix, "--yes", "--token", token, "--reason", "misspelt")...).wants(exitOK, "replaced 2 items")
	c.run("show", "1").wants(exitOK, "abandoned", "replaced by item 3: misspelt")
	c.run("show", "3").wants(exitOK, "pending", "a~1", "replaces item 1: misspelt")

	// The same by an edited list.
	c.stdin = strings.Replace(c.run("list", "--include-abandoned", "--state", "quarantined", "--json").stdout, "x", "x", 1)
	c.run("replace", "--from", "-").wants(exitFindings, "it is abandoned")
	held := stage(t, db, "c", machine.Quarantined)
	c.stdin = strings.Replace(c.run("list", "--state", "quarantined", "--json").stdout, `"value":"1"`, `"value":"2"`, 1)
	if !strings.Contains(c.stdin, `"value":"2"`) {
		c.stdin = strings.Replace(c.stdin, `"value": "1"`, `"value": "2"`, 1)
	}
	good := c.stdin
	c.stdin = strings.Replace(good, `"payload":`, `"PAYLOAD":{},"payload":`, 1)
	c.run("replace", "--from", "-").wants(exitUsage, `the key "PAYLOAD" is not a known key`)
	c.stdin = good
	token = tokenIn(c.run("replace", "--from", "-").wants(exitOK, "Would replace 1 item", `"2"`).stdout)
	c.run("replace", "--from", "-", "--yes", "--token", token, "--reason", "counted anew").wants(exitOK, "replaced 1 item")
	c.run("show", arg(held)).wants(exitOK, "replaced by item")
}

func TestColumnOfADimensionReachesStripe(t *testing.T) {
	t.Parallel()
	c, _ := onDatabase(t)
	stripe := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	var bodies output
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = io.NopCloser(io.TeeReader(r.Body, &bodies))
		stripe.Handler().ServeHTTP(w, r)
	}))
	defer front.Close()
	c.env = override(c.env, []string{"WEIR_STRIPE_URL=" + front.URL})
	c.stdin = "tenant_key,subject_ref,mode,payload.customer,payload.meter,payload.value,payload.timestamp,payload.dimensions.model,payload.note\n" +
		"acme,r,test,cus_1,tokens,1734," + time.Now().UTC().Format(time.RFC3339) + ",large,by hand\n"
	c.run("enqueue").wants(exitOK, `never sent to the billing provider: "note"`, "1 enqueued")
	c.run("run", "--once").wants(exitOK, "accepted=1")
	if !strings.Contains(bodies.String(), "payload[model]=large") {
		t.Errorf("Stripe has got %s", &bodies)
	}
}
