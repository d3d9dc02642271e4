package console

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/machine"
)

func TestQueueAddsUp(t *testing.T) {
	s := newStripeSite(t)
	s.get("/queue").is(200).has("No item waits for a decision.")
	s.stage(2, "a", "")
	s.doubt(1)
	s.stage(120, "a", "meter_inactive")
	s.stage(4, "b", "timestamp_invalid")
	s.byShell(admin.Abandon, "126")
	s.counts(124, `weir.deliveries WHERE attention`)
	s.get("/queue").has("124 items aren't billed until somebody acts.", "Two things need you", "Queue 2 need attention", "Preview: requeue 120", "Preview: abandon 3", "Preview: recover 1",
		admin.ReasonFor(machine.Quarantined, "meter_inactive").Mend)
	s.get("/queue?reason=timestamp_invalid").lists(125, 124, 123).has("Preview: abandon all").lacks("requeue all", "recover all")
	s.get("/queue?tenant=t_c&age=2h").has("None of the 124 items matches these filters. tenant t_c, age at least 2h Show all 124")

	// Page by page, and in a file, it has what weir list has.
	for _, query := range []string{"state=quarantined&tenant=t_a", "state=quarantined&state=uncertain&subject=ts:1&n=7", "state=quarantined&payload=customer%3Dcus_b"} {
		values, _ := url.ParseQuery(query)
		f, err := admin.ParseFilter(values)
		s.must(nil, err)
		f.Limit = 1000
		found, err := admin.List(t.Context(), s.admin, f)
		s.must(nil, err)
		var want []int64
		for _, item := range found.Items {
			want = append(want, item.ID)
		}
		p := s.get("/queue?" + query)
		got := p.listed()
		for strings.Contains(p.HTML, ">Older<") {
			p = s.linked(p, "Older")
			got = append(got, p.listed()...)
		}
		if len(want) == 0 || !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", query, got, want)
		}
		if csv, lines := s.linked(p, "CSV").HTML, s.linked(p, "NDJSON").HTML; strings.Count(csv, "\n") != len(want)+1 || strings.Count(lines, "\n") != len(want) {
			t.Errorf("%s: want %d items in\n%s%s", query, len(want), csv, lines)
		}
	}
}

func TestWrongAddressesAreNamed(t *testing.T) {
	s := newStripeSite(t)
	for path, name := range map[string]string{
		"/queue?tenat=a": `"tenat"`, "/queue?state=lost": `"lost"`, "/queue.csv?age=old": `"old"`, "/queue?tenant=a;b": "semicolon", "/items?hour=noon": `"noon"`,
		"/items?q=%00": `"q"`, "/items?who=a": `"who"`, "/items.csv": "by id", "/operations?item=x": `"x"`,
	} {
		s.get(path).is(400).has(name)
	}
	for _, path := range []string{"/items/7", "/items/x", "/items/7/rows", "/operations/0", "/operations/7", "/previews/AAAA-AAAA", "/previewing/x", "/nothing", "/assets/x"} {
		s.get(path).is(404)
	}
}

func TestReadersSeeNoMaskedValue(t *testing.T) {
	s := newStripeSite(t, "http.console.redact=email")
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload)
		VALUES ('t', $1, 'test', '1', 'review', '{"value": 9007199254740993, "seats": [{"email": "ada@example.com"}]}')`, operatorToken)
	s.get("/items/1").has("ada@example.com").lacks(operatorToken)
	s.get("/queue.csv").has("ada@example.com").lacks(operatorToken)
	s.reader().get("/items/1").has(`"email":"(hidden)"`, `"value":9007199254740993`).lacks("ada@")
	for _, path := range []string{"/queue.csv", "/items.ndjson?id=1", "/queue?payload=email%3Da", "/queue?contains=" + url.QueryEscape(`{"a":1}`)} {
		s.reader().get(path).is(403)
	}
	s.reader().post("/previews", "of", "act=requeue&payload=email%3Da").is(403)
	s.reader().post("/decisions", "of", "do=replace&field=meter&items="+url.QueryEscape("id=1&payload=email%3Da"), "value", "m").is(403)

	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
		VALUES ('t', 'm', 'events', 'test', '1', jsonb_build_object('weir_body', '{"email": "ada@example.com"}'))`)
	s.reader().get("/items/2").has(`"weir_body":"(hidden)"`).lacks("ada@")
}

func TestFailedPartLeavesTheRest(t *testing.T) {
	s := newStripeSite(t)
	s.stage(3, "a", "meter_inactive")
	var timeout string
	if s.must(nil, s.console.Read.QueryRow(t.Context(), `SHOW statement_timeout`).Scan(&timeout)); timeout != "2min" {
		t.Errorf("pages have a statement_timeout of %s, want http.console.query_timeout", timeout)
	}
	s.db.Exec(t, `ALTER TABLE weir.outbox RENAME TO elsewhere`)
	s.get("/queue").is(200).has("3 items aren't billed", "This part couldn't be read.", "weir.outbox")

	answer := s.open("GET", "/queue.ndjson")
	if answer.Body.Close(); answer.StatusCode != 503 || answer.Header.Get("Content-Disposition") != "" {
		t.Errorf("a failed export looks like a file: %s, %v", answer.Status, answer.Header)
	}
}

func TestReadersSeeNoQuoteOfAMaskedValue(t *testing.T) {
	s := newStripeSite(t, "http.console.redact=email")
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		VALUES ('t', 's', 'test', '1', '{"customer": {"email": "lovelace"}, "meter": "m", "value": 1, "timestamp": 1700000000}')`)
	s.db.QuarantineMalformed(t)
	s.get("/items/1").has(`is not a string: {"email": "lovelace"}`)
	s.reader().get("/items/1").has(`is not a string: {"email": (hidden)`).lacks("lovelace")
	s.reader().get("/queue").is(200).lacks("lovelace")
	s.reader().get("/queue?error=customer_invalid").is(403)
	s.reader().post("/previews", "of", "act=requeue&id=1").is(200).lacks("lovelace")

	preview := s.post("/previews", "of", "act=abandon&contains="+url.QueryEscape(`{"customer":{"email":"lovelace"}}`))
	s.post(preview.Path, "reason", "a mistake").has("1 item abandoned.")
	for _, path := range []string{preview.Path, "/operations", "/operations/1", "/operations.csv", "/operations.ndjson"} {
		s.get(path).has("lovelace")
		s.reader().get(path).has("payload (hidden)").lacks("lovelace")
	}
}

// Each reason is told once, however many there are.
func TestQueueShowsEachReasonOnce(t *testing.T) {
	s := newStripeSite(t)
	codes := []string{"meter_inactive", "meter_unknown", "timestamp_invalid"}
	for i, code := range codes {
		s.stage(6-i, code[:7], code)
	}
	page := s.get("/queue").has("6 items are quarantined", "5 items are quarantined", "4 items are quarantined", "15 seat_minutes")
	for _, code := range codes {
		reason := admin.ReasonFor(machine.Quarantined, code)
		if strings.Count(page.Text, reason.Words) != 1 || strings.Count(page.Text, reason.Mend) != 1 {
			t.Errorf("want the words and the advice of %s once in:\n%s", code, page.Text)
		}
	}
}

func TestMostUrgentReasonComesFirst(t *testing.T) {
	s := newStripeSite(t)
	s.stage(1, "a", "")
	s.doubt(1)
	s.stage(5, "a", "meter_inactive")
	s.get("/queue").has("Why items wait Now: 1 item is uncertain")
}

// The first item begins on a phone's first screen, however long the advice is. On a desktop, the advice needs no click.
func TestFirstItemIsNearTheTopInABrowser(t *testing.T) {
	s := newStripeSite(t)
	tab := s.tab()
	s.stage(6, "a", "meter_unknown")
	s.stage(4, "b", "timestamp_invalid")
	s.check(tab, "/queue")
	firstItem := func(advice string) (top float64) {
		tab.Open(s.url("/queue"))
		tab.Look(1440, "light")
		tab.Wait(advice)
		tab.Window(phoneWidth, phoneHeight, "light")
		tab.Until(fmt.Sprintf(`!document.body.innerText.includes(%q)`, advice))
		tab.Eval(`document.querySelector("#ticked tbody tr").getBoundingClientRect().top + scrollY`, &top)
		t.Logf("the first item is %.0f pixels down", top)
		return top
	}
	top := firstItem("name is mistyped")
	if top > phoneHeight {
		t.Errorf("the first item is %.0f pixels down", top)
	}
	s.post("/decisions", s.confirmation("/decisions", "do=pause&lane=stripe")...).has("Done.")
	s.stage(1, "c", "")
	if more := firstItem("Preview: resume") - top; more > phoneHeight/3 {
		t.Errorf("another problem takes %.0f pixels", more)
	}
	shoot(tab, "queue-of-ten")
	tab.ClickBeside("meter_unknown", "How to fix it")
	tab.Wait("name is mistyped", "Preview: requeue 6")
	shoot(tab, "queue-of-ten-open")
}
