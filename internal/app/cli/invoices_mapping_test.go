package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// invoicedDay has customers whose first day is invoiced, and whose second is under way.
type invoicedDay struct {
	*subscribed
	file string
}

// newInvoicedDay begins 30 hours ago. The sandbox's clock stays there until a test moves it.
func newInvoicedDay(t *testing.T, readings sandbox.Readings) *invoicedDay {
	t.Parallel()
	c, db := onDatabase(t)
	zero := time.Now().Add(-30 * time.Hour).Truncate(time.Minute).Add(20 * time.Second)
	stripe := sandbox.New(sandbox.Config{
		Start:     zero,
		Invoicing: sandbox.Invoicing{Readings: readings},
		Meters:    []sandbox.Meter{{EventName: "tokens"}, {EventName: "words"}, {EventName: "seats"}},
		Keys:      []sandbox.Key{{Secret: "sk_test_admin"}},
	})
	server := httptest.NewServer(stripe.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(stripe.Close)
	file := filepath.Join(t.TempDir(), "weir.yaml")
	c.env = append(c.env, "WEIR_STRIPE_URL="+server.URL, "WEIR_STRIPE_KEY=sk_test_admin", "WEIR_CONFIG="+file)
	d := &invoicedDay{subscribed: &subscribed{cli: c, db: db, sandbox: stripe, zero: zero}, file: file}
	d.configure("")
	return d
}

func (d *invoicedDay) configure(yaml string) {
	must(os.WriteFile(d.file, []byte("reconcile: {interval: 1ms, grace: 1ms}\n"+yaml), 0o600))
}

// mapChat maps the feature chat to a meter. more are further settings.
func (d *invoicedDay) mapChat(meter, versions, more string) {
	d.configure(fmt.Sprintf("lanes: {stripe: {stripe: {mapping: {%s, features: {chat: {meter: %s}}}}}}\n%s", versions, meter, more))
}

// subscribeBoth gives cus_c prices for tokens and words.
func (d *invoicedDay) subscribeBoth() {
	form := "billing_mode[type]=flexible&customer=cus_c&items[0][price]=" + d.price("tokens") + "&items[1][price]=" + d.price("words")
	d.ask(0, http.MethodPost, "/v1/subscriptions", form)
}

func (d *invoicedDay) enqueueChat(value int) {
	payload := fmt.Sprintf(`{"customer": "cus_c", "feature": "chat", "value": "%d", "timestamp": %d}`, value, d.zero.Add(time.Hour).Unix())
	d.db.Exec(d.t, `SELECT weir.enqueue('t', $1, 'test', '1', $2::jsonb)`, fmt.Sprint(value), payload)
}

// sendAt sends all usage while the sandbox's clock shows a time, and gives the items that time.
func (d *invoicedDay) sendAt(at time.Duration) {
	d.t.Helper()
	d.sandbox.SetTime(d.zero.Add(at))
	d.run("run", "--once").wants(exitOK)
	d.db.Exec(d.t, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL`)
	d.run("run", "--once").wants(exitOK)
	d.db.Exec(d.t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	d.db.Exec(d.t, `UPDATE weir.deliveries SET first_attempt_at = $1, accepted_at = $1 WHERE accepted_at > $1`, d.zero.Add(at))
	d.db.Exec(d.t, `ALTER TABLE weir.deliveries ENABLE TRIGGER transition`)
}

// compareNow lets a relay compare all invoices, and look for usage without a line.
func (d *invoicedDay) compareNow() {
	d.t.Helper()
	d.sandbox.SetTime(time.Now())
	d.db.Exec(d.t, `UPDATE weir.reconcilers SET invoices_next_at = now(), invoices_progress = invoices_progress - 'swept_at'`)
	d.run("run", "--once").wants(exitOK)
}

const acceptsOld = `version: "2", accepted_versions: ["1"]`

func TestRemappedFeatureIsBilledOnce(t *testing.T) {
	pgtest.Long(t)
	for name, versions := range map[string]string{
		"the old version is accepted": acceptsOld,
		"the version stays":           `version: "1"`,
		"the old version is dropped":  `version: "2"`,
	} {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.subscribeBoth()
			d.mapChat("tokens", `version: "1"`, "")
			d.enqueueChat(100)
			d.env = append(d.env, "WEIR_RECONCILE_ENABLED=false") // the item must still wait when the mapping changes
			d.sendAt(2 * time.Hour)
			d.env = d.env[:len(d.env)-1]

			d.mapChat("words", versions, "")
			d.sandbox.SetTime(time.Now())
			d.run("reconcile").wants(exitOK, "1 agree, 0 differ")
			d.compareNow()
			d.run("invoices").wants(exitOK, "2 equal, 0 differ, 0 not compared")
			d.run("invoices", "late").wants(exitOK, nothingUnsettled)
			d.has("confirmed", `SELECT string_agg(state, ' ') FROM weir.deliveries`)
			d.explains("tokens", "100")
		})
	}
}

// explains checks that weir explain finds an amount from its use to the line of a meter, and no difference anywhere.
func (d *invoicedDay) explains(meter, amount string) {
	d.t.Helper()
	var invoice string
	must(d.db.Pool().QueryRow(d.t.Context(), `SELECT coalesce(max(invoice), '') FROM weir.invoice_lines WHERE status = 'equal'`).Scan(&invoice))
	var report struct {
		Bills []struct {
			Meter, Total string
			Steps        []any
			Invoice      struct{ Steps []any }
		}
	}
	d.run("explain", invoice, "--json").wants(exitOK).json(&report)
	total := ""
	for _, b := range report.Bills {
		if b.Meter == meter {
			total = b.Total
		}
		if len(b.Steps)+len(b.Invoice.Steps) > 0 {
			d.t.Errorf("a difference: %+v", b)
		}
	}
	if total != amount {
		d.t.Errorf("want %s of %s, got %+v", amount, meter, report.Bills)
	}
}

func TestRemappedRawUsageStaysWithItsMeter(t *testing.T) {
	pgtest.Long(t)
	const meters = "usage: {meters: {chats: {feature: chat}}}"
	d := newInvoicedDay(t, sandbox.Readings{})
	d.subscribeBoth()
	d.mapChat("tokens", `version: "1"`, meters)
	d.use(time.Hour, "c", "chats", 100)
	d.sendAt(2 * time.Hour)

	d.mapChat("words", acceptsOld, meters)
	d.compareNow()
	d.run("invoices").wants(exitOK, "2 equal, 0 differ, 0 not compared")
	d.explains("tokens", "100")
}

// Stripe may have the first attempt, so a retry to another meter could bill the usage on both.
func TestRetryKeepsTheMeterOfItsFirstAttempt(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	d.subscribeBoth()
	d.mapChat("tokens", `version: "1"`, "")
	d.enqueueChat(100)
	d.db.Exec(t, `
		CREATE FUNCTION lose() RETURNS trigger LANGUAGE plpgsql AS $$
		BEGIN
		    NEW.state := 'pending'; NEW.accepted_at := NULL; NEW.next_attempt_at := now() + interval '1 hour';
		    RETURN NEW;
		END $$;
		CREATE TRIGGER lose BEFORE UPDATE ON weir.deliveries FOR EACH ROW WHEN (NEW.state = 'accepted') EXECUTE FUNCTION lose()`)
	d.sandbox.SetTime(d.zero.Add(2 * time.Hour))
	d.run("run", "--once")
	d.has("pending 1", `SELECT state || ' ' || attempts FROM weir.deliveries`)
	d.db.Exec(t, `DROP TRIGGER lose ON weir.deliveries; UPDATE weir.deliveries SET from_state = state, next_attempt_at = now()`)

	d.mapChat("words", acceptsOld, "")
	d.enqueueChat(7)
	d.sandbox.SetTime(d.zero.Add(23 * time.Hour))
	d.sendAt(23 * time.Hour)
	d.compareNow()
	d.run("invoices").wants(exitOK, "2 equal, 0 differ, 0 not compared")
	d.has("tokens 100, words 7", `
		SELECT string_agg(meter || ' ' || (result ->> 'invoiced'), ', ' ORDER BY meter) FROM weir.invoice_lines WHERE status = 'equal'`)
}

// An earlier release has noted no mapping, so the first one that is stored may be the wrong one.
func TestCarryingAGuessedMeterNeedsAPerson(t *testing.T) {
	pgtest.Long(t)
	const meters = "usage: {meters: {chats: {feature: chat, carry_forward: true}}}"
	d := newInvoicedDay(t, sandbox.Readings{})
	d.subscribeBoth()
	d.mapChat("tokens", `version: "1"`, "")
	d.enqueueChat(100)
	d.compareNow()
	d.compareNow()
	if out := d.run("invoices", "carry").wants(exitOK, "100"); strings.Contains(out.stdout, "TOO MUCH") {
		t.Errorf("a warning although the mapping is noted: %s", out.stdout)
	}
	d.db.Exec(t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition; UPDATE weir.deliveries SET mapping_id = NULL;
		ALTER TABLE weir.deliveries ENABLE TRIGGER transition; DELETE FROM weir.mappings`)

	d.mapChat("words", acceptsOld, meters)
	d.compareNow()
	d.has("0", `SELECT count(*)::text FROM weir.outbox WHERE subject_kind = 'carry'`)
	d.run("invoices", "carry").wants(exitOK, "100", "MAY BILL TOO MUCH: weir has no record of the meter")
}
