package console

import (
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestAllThatMatchAndTheTickedOnes(t *testing.T) {
	s := newStripeSite(t)
	s.stage(412, "a", "meter_inactive")
	s.stage(5, "b", "meter_inactive")
	queue := s.get("/queue?tenant=t_a&before=100&n=12").has("All 412 that match")
	all := s.press(queue, "Preview: requeue all").has("This would requeue 412 items and bill 1,030 seat_minutes", "Is the cause gone? Yes", "Can it bill twice? No", "cus_a t_a 412 1,030")
	s.linked(all, "CSV").has("cus_a,t_a,seat_minutes,412,1030")
	ticked := s.press(queue, "Preview: requeue ticked", "ticked", "on", "id", queue.listed()).has("Requeue 12 items")
	s.linked(ticked, "The 12 items").lists(queue.listed()...)
	s.press(queue, "Preview: requeue ticked", "ticked", "on").is(400).has("No item is ticked")
	s.counts(0, pendingItems)

	done := s.post(ticked.Path, "reason", "meter reactivated").has("12 items requeued.")
	s.linked(done, "Where the items are now").lists(queue.listed()...)
	s.counts(12, pendingItems)
	s.post(all.Path, "reason", "meter reactivated").has("400 items requeued, and 12 skipped.")
	s.counts(412, pendingItems)
}

func TestConfirmationIsFenced(t *testing.T) {
	s := newStripeSite(t)
	s.stage(10, "a", "meter_inactive")
	preview := s.reader().press(s.get("/queue"), "Preview: requeue 10").has("acting needs the role operate")
	preview.find(`( disabled>Requeue 10 items)`)
	s.reader().post(preview.Path, "reason", "by hand").is(403)
	s.reader().post(preview.Path + "/stop").is(403)
	if log := s.log.String(); !strings.Contains(log, "needs the role operate") || !strings.Contains(log, "user=support") {
		t.Errorf("want the refusal in the log:\n%s", log)
	}
	s.as("Cookie", s.session(operatorToken)).post(preview.Path, "reason", "no form token").is(403)
	s.post(preview.Path, "reason", " a ").is(422).has("Not done: write a reason").find(`aria-describedby="why-error" (aria-invalid="true" autofocus)>a<`)
	s.get(preview.Path).has("support has previewed this; you may confirm it")
	s.counts(0, pendingItems)

	s.byShell(admin.Abandon, "2", "3")
	s.byShell(admin.Requeue, "4")
	s.stage(2, "a", "meter_inactive")
	s.post(preview.Path, "reason", "meter\r\nreactivated").lists(2, 3, 4).
		has("7 items requeued, and 3 skipped.", "2 abandoned 3 abandoned 4 pending", "Previewed by support", "Confirmed by oncall")
	s.post(preview.Path, "reason", "once more").has(confirmedBefore, "oncall confirmed it first", "7 done", "Why meter reactivated")
	s.get("/queue").lists(12, 11)
	s.counts(7, `weir.operations WHERE actor = 'oncall'`)

	record := s.get("/operations").lists(3, 2, 1).has("13 asked for, 10 done, 3 skipped", "oncall support previewed requeue quarantined → pending")
	s.linked(record, "CSV").has("support,oncall,requeue")
	s.get("/operations?actor=support").lists(3)
	s.get("/operations?item=2").lists(1)
}

func TestPreviewLapsesOrIsConfirmedInAShell(t *testing.T) {
	s := newStripeSite(t)
	s.stage(2, "a", "timestamp_invalid")
	old := s.press(s.get("/queue"), "Preview: abandon 2").has("leave 5 seat_minutes unbilled", "Who isn't billed")
	s.db.Exec(t, `UPDATE weir.previews SET made_at = made_at - interval '601 seconds'`)
	s.post(old.Path, "reason", "too late").is(410).has("older than 10 minutes. Nothing was done.").lacks("Abandon 2 items")
	s.counts(0, `weir.operations`)

	preview := s.press(s.get("/queue"), "Preview: abandon 2")
	s.must(s.admin.Confirm(t.Context(), admin.Confirmation{Token: preview.find(`weir abandon --yes (\S+)`), By: machine.Operator{Actor: "ada", Reason: "test account"}}))
	s.linked(s.get(preview.Path).has("ada has confirmed this preview."), "See what came of it").has("2 items abandoned.", "Previewed by oncall", "Confirmed by ada")
	s.get("/queue").has("No item waits for a decision.", "ago, by ada")
}

// block runs a statement in a transaction, and keeps its locks until release.
func (s *stripeSite) block(sql string) (release func()) {
	s.t.Helper()
	tx, err := s.db.Pool().Begin(s.t.Context())
	s.must(nil, err)
	s.must(tx.Exec(s.t.Context(), sql))
	release = func() { tx.Rollback(s.t.Context()) } //nolint:errcheck // then the connection is closed
	s.t.Cleanup(release)
	return release
}

// pauseAfter keeps an action from committing more than n items, until release is called. Locking an item would only pause
// it for 2 seconds: then it leaves that item out.
func (s *stripeSite) pauseAfter(n int) (release func()) {
	s.t.Helper()
	s.db.Exec(s.t, fmt.Sprintf(`
CREATE FUNCTION public.pause_%[1]d() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_advisory_xact_lock(%[1]d) FROM jsonb_each_text(NEW.moved) HAVING sum(value::int) > %[1]d;
    RETURN NEW;
END $$;
CREATE TRIGGER pause_%[1]d BEFORE UPDATE ON weir.acts FOR EACH ROW EXECUTE FUNCTION public.pause_%[1]d()`, n))
	return s.block(fmt.Sprintf(`SELECT pg_advisory_xact_lock(%d)`, n))
}

func (s *site) awaitText(path, text string) {
	s.t.Helper()
	pgtest.Eventually(s.t, 10*time.Minute, func() error {
		if p := s.get(path); !strings.Contains(p.Text, text) {
			return fmt.Errorf("want %q in %s", text, p.Text)
		}
		return nil
	})
}

func TestLongActIsStoppedAndTakenUp(t *testing.T) {
	pgtest.Long(t)
	n := max(2100, manyItems(t)/100)
	s := newStripeSite(t)
	s.stage(n, "a", "meter_inactive")
	preview := s.post("/previews", "of", "act=requeue")
	second, third := s.pauseAfter(1000), s.pauseAfter(2000)
	operation := s.post(preview.Path, "reason", "meter reactivated").has("1,000 of "+web.Number(n)+" items requeued so far.", "It continues if you close the page").Path
	s.post(preview.Path+"/stop").has("1,000 of", "It was stopped", "Take it up again")
	second()
	s.post(preview.Path).is(200)
	s.awaitText(operation, "2,000 of")
	s.console.Close()
	third()
	s.counts(2000, pendingItems)

	other := siteOn(t, s.db.URL(), "")
	other.get(operation).has("Take it up again")
	other.post(preview.Path).is(200)
	other.awaitText(operation, web.Number(n)+" items requeued.")
	s.counts(n, pendingItems)
	s.counts(n, `weir.operations WHERE reason = 'meter reactivated' AND act_id = `+path.Base(operation))
}

func TestChangedHourIsNotAcknowledged(t *testing.T) {
	s := newStripeSite(t)
	s.stage(1, "a", "")
	s.stage(1, "b", "")
	s.accept(1)
	s.accept(2)
	s.arrive("cus_a", "8")
	ask := func(act, customer, id string) *response {
		return s.post("/previews", "of", web.QueryOf([]any{"act", act, "lane", "stripe", "customer", customer, "meter", "seat_minutes", "hour", s.hour, "id", id}))
	}
	preview := ask("acknowledge", "cus_a", "").has("weir has sent 2.5 Stripe has 8")
	s.arrive("cus_a", "3")
	s.post(preview.Path, "reason", "imported by hand").is(409).has("Nothing was done.", "Now weir has sent 2.5, and Stripe has 11.")
	s.counts(0, `weir.acts`)
	s.post(ask("acknowledge", "cus_a", "").Path, "reason", "imported by hand").has("The difference is acknowledged.")
	ask("acknowledge", "cus_a", "").is(409).has("No hour differs")

	s.post(ask("missing", "cus_b", "2").has("take 1 item as missing").Path, "reason", "says Stripe's support").has("1 item taken as missing.")
	s.counts(1, `weir.deliveries WHERE id = 2 AND state = 'rejected'`)
}

func TestLateResendNeedsItsOwnTick(t *testing.T) {
	s := newStripeSite(t)
	s.stage(1, "a", "")
	s.doubt(1)
	s.age(1, `first_attempt_at = now() - interval '25 hours'`)
	preview := s.press(s.get("/items/1").has("can bill it twice"), "Preview: send again").has("I accept that 1 item may be billed twice")
	s.post(preview.Path, "reason", "it never arrived").is(422).has("tick this box", "it never arrived")
	s.counts(0, pendingItems)
	s.post(preview.Path, "reason", "it never arrived", "twice", "on").has("1 item recovered.")
	s.counts(1, pendingItems)
}
