package cli

import (
	"context"
	"encoding/csv"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestListTakesTheConsolesFilters(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	for _, state := range machine.States {
		stage(t, db, string(state), state)
	}
	for filter, want := range map[string]string{
		"--filter https://example.com/ops/queue":                                    "uncertain rejected quarantined",
		"--filter https://example.com/queue?reason=http_500&tenant=&before=6&n=9#x": "uncertain",
		"--filter state=pending&state=rejected":                                     "pending rejected",
		"--reason unknown_meter --lane other --lane stripe":                         "quarantined",
		"--subject-contains pend --payload customer=cus_1":                          "pending",
		"--age 30d": "",
	} {
		if got := c.subjects("list --oldest-first " + filter); got != want {
			t.Errorf("%s: got %q, want %q", filter, got, want)
		}
	}
	c.run("list", "--filter", "q=cus_1").wants(exitUsage, "is the console's search", "--customer")
	c.run("list", "--filter", "z=1").wants(exitUsage, "no filter \"z\"\n")
	c.run("list", "--filter", "tenat=t1").wants(exitUsage, "did you mean tenant?")
	c.run("abandon", "--filter", "").wants(exitUsage)
	c.run("abandon", "--filter", "tenant=").wants(exitUsage, "no items are selected")
	c.run("abandon", "--lane", "stripe", "--reason", "meter_inactive").wants(exitUsage, "use --reason-code")
	c.run("replace", "--from", "-").wants(exitOK, "Nothing to do")
}

func TestExportHasAllPages(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT '=1+1', n || ',"', 'test', '1', '{"customer": "@c", "meter": "-m", "value": "-0.5", "timestamp": 1767225600}' FROM generate_series(1, 1002) n`)
	rows, err := csv.NewReader(strings.NewReader(c.run("list", "--format", "csv").wants(exitOK).stdout)).ReadAll()
	if err != nil || len(rows) != 1003 {
		t.Fatalf("%d rows, %v", len(rows), err)
	}
	const want = `1|pending|stripe|||'=1+1|usage|1,"|||test|1|'@c|'-m|-0.5|2026-01-01T00:00:00+00:00|0`
	if got := strings.Join(rows[1002][:17], "|"); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if got := strings.Count(c.run("list", "--format", "ndjson", "--limit", "1001").stdout, "\n"); got != 1001 {
		t.Errorf("%d lines", got)
	}
}

func TestListWatch(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	stage(t, db, "a", machine.Quarantined)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var said, complaints output
	code := make(chan int, 1)
	go func() {
		code <- run(ctx, strings.Fields("list --attention --watch --interval 10ms --format csv"), nil, &said, &complaints, c.env)
	}()
	await := func(want string) {
		t.Helper()
		pgtest.Eventually(t, 2*time.Minute, func() error {
			got := ""
			for line := range strings.Lines(said.String()) {
				start, _, _ := strings.Cut(line, ",stripe,")
				got += start + ";"
			}
			if !strings.HasSuffix(got, "payload\n;"+want) {
				return fmt.Errorf("got %q, want %q\n%s", got, want, complaints.String())
			}
			return nil
		})
	}
	await("1,quarantined;")
	stage(t, db, "b", machine.Rejected)
	await("1,quarantined;2,rejected;")
	c.confirm("why", "requeue", "1").wants(exitOK)
	await("1,quarantined;2,rejected;1,pending;")
	if stop(); <-code != exitOK {
		t.Errorf("it failed: %s", complaints.String())
	}
}

func TestAnotherPersonConfirmsACount(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	stage(t, db, "a", machine.Quarantined)
	stage(t, db, "b", machine.Quarantined)
	stage(t, db, "c", machine.Pending)
	token := tokenIn(c.run("requeue", "--state", "quarantined", "--actor", "ann").wants(exitOK).stdout)
	yes := []string{"requeue", "--yes", strings.ToLower(token), "--actor", "bob", "--reason"}
	c.run(append(yes, "…")...).wants(exitUsage, "3 to 500")
	c.run(append(yes, "mended", "--count", "3")...).wants(exitFailed, "2 items, not 3")
	c.run("operations").wants(exitOK, "No operations")
	c.run(append(yes, "mended", "--count", "2")...).wants(exitOK, "2 items moved", "operation 1")
	c.run("operations", "--actor", "ann", "--item", "2").wants(exitOK, "bob (preview: ann)", token)
	c.run("operations", "--item", "3").wants(exitOK, "No operations")
	c.run("operations", "--format", "csv").wants(exitOK, ",ann,bob,requeue,state quarantined,2,2,0,mended,")
	if got := c.subjects("list --operation 1"); got != "b a" {
		t.Errorf("got %q", got)
	}
}

func TestCompletionManualAndExitCodes(t *testing.T) {
	t.Parallel()
	c, dir := newCLI(t), t.TempDir()
	c.run("__complete", "req").wants(exitOK, "requeue")
	c.run("__complete", "list", "--state", "").wants(exitOK, "quarantined")
	c.run("__complete", "requeue", "--reason-code", "").wants(exitOK, "meter_inactive")
	c.run("__complete", "list", "--config", saved(dir, "weir.yaml", "lanes: {mail: {type: null}}\n"), "--lane", "").wants(exitOK, "mail")
	c.run("man", dir).wants(exitOK)
	has := func(path, want string) {
		t.Helper()
		if text, err := os.ReadFile(path); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s: want %q: %v", path, want, err)
		}
	}
	has(dir+"/weir-reconcile-list.1", "--resolved")
	for code, meaning := range kit.ExitCodes {
		has(dir+"/weir.1", fmt.Sprintf("\n  %d  %s\n", code, meaning))
		c.run("--help").wants(exitOK, fmt.Sprintf("%d  %s", code, meaning))
	}
}
