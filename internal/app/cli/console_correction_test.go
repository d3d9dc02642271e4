package cli

import (
	"html"
	"regexp"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The queue's button corrects one mistyped meter, which is billed once. Usage of another unknown meter stays unbilled.
func TestMeterCorrectedInTheConsoleIsBilledOnce(t *testing.T) {
	pgtest.Long(t)
	d := newFirstDay(t, "")
	d.subscribe(0, "acme", "flexible", "tokens")
	d.sandbox.SetTime(time.Now())
	d.db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT 'acme', value, 'test', jsonb_build_object('customer', 'cus_acme', 'meter', meter, 'value', value, 'timestamp', now())
  FROM (VALUES ('tokens', 4), ('images', 500), ('tokns', 30), ('tokns', 40)) usage (meter, value)`)
	d.run("run", "--once")

	w := watchRelay(d.cli)
	link := regexp.MustCompile(`href="([^"]*)">Replace with another meter<`).FindStringSubmatch(w.get(w.console + "/queue"))
	if link == nil {
		t.Fatalf("the queue has no button that corrects the meter:\n%s", mainOf(w.get(w.console+"/queue")))
	}
	newestMeterFirst := w.get(w.console + html.UnescapeString(link[1]))
	for again := range 2 {
		w.press(newestMeterFirst, hold{code: "meter_unknown", button: "replace", enters: "tokens"}, again > 0)
	}
	w.stop()
	d.run("run", "--once")
	if got := d.invoicedInAll()["cus_acme"]; got != 74 {
		t.Errorf("%d tokens are invoiced, want 74", got)
	}
}
