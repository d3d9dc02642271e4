package console

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// anHourSQL is a busy hour that ended five minutes ago, with a short pause.
const anHourSQL = `
INSERT INTO weir.rollups (minutes, at, lane, committed, sent, paused_seconds, probes, latency, answers)
SELECT 1, date_trunc('minute', now()) - n * interval '1 minute', 'eu', 29000 + 900 * sin(n / 4.0),
       CASE n WHEN 40 THEN 9000 WHEN 39 THEN 48000 ELSE 29000 + 900 * sin(n / 4.0) END, 41 * (n = 40)::int, 5 * (n = 40)::int,
       ARRAY[0, 900, 4000, 6000, 9000, 5000, 2000, 1000, 500, 90, 9, 1, 0, 0, 0, 0, 0, 0, 9000 * (n = 39)::int], ARRAY[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, n, 90, 9]
  FROM generate_series(5, 60) n
    ON CONFLICT DO NOTHING`

func TestOverviewNamesExactlyTheOpenProblems(t *testing.T) {
	pgtest.Long(t)
	p := newPlant(t)
	p.shows("/", `No relay runs\.`, `\[stopped\]`)
	stop := p.relay()
	p.audit()
	p.shows("/", `Usage flows\. Nothing needs you\. .*the provider's count isn't fully verified\.`,
		"Not verified: weir doesn't check what Stripe has counted in lane eu, because reconciling is off",
		`\[\]`, "leads: reads the WAL", "New items 0/s", "Items sent 0/s")
	p.commit(3, "ledger", "acme", "")
	p.shows("/", "ledger sent 3 items", "ledger webhook 0 0 3 0 0 0 0", `Delay, ms p99( \d\d:\d\d — —)* \d\d:\d\d \d`)
	p.shows("/lanes/ledger?span=24h", "last day: 3 accepted, 0 to be repeated")

	p.commit(31, "apac", "acme", "")
	p.get("/").has("Not billed until you act 31items") // it waits for no relay
	p.shows("/", `(?s)Lanes and states.*What to do.*Is it flowing\?.*Is the money safe\?`)
	p.shows("/", "One thing needs you", `\[unserved\]`, "31 items are addressed to lane apac, which no relay runs.", "from source checkout")
	p.shows("/lanes", "No relay runs apac", "Items waiting 31 ")

	p.down.Store(true)
	p.commit(20, "eu", "<script>alert(1)</script>", "")
	p.commit(412, "ledger", "acme", "meter_inactive")
	p.commit(9, "ledger", "gone", "")
	p.db.Exec(t, `
INSERT INTO weir.drifts (exporter, mode, meter, customer, hour, formula, expected, found, side, why, candidates, next_check_at)
VALUES ('eu', 'test', 'tokens', 'cus_1', date_bin('1 hour', now(), '2000-01-01Z'), 'sum', 12480, 12730, 'provider', '', '[]', now())`)
	p.shows("/queue", "aren't billed or delivered until somebody acts")
	p.shows("/", "Four things need you", `\[unserved reason queue drift delayed\]`, "Not billed or delivered until you act 452items", "Preview: requeue 412",
		"9 items are rejected: ", "Stripe has 250 tokens more", `No action needed: lane eu can't send, because Stripe doesn't answer\. 20 items wait`)
	p.db.Exec(t, anHourSQL)
	p.looks("/", "/lanes/eu")

	stop()
	p.shows("/", `No relay runs\.`, "The last relay was relay-a", "New items — ", "Items sent — ")
	p.shows("/lanes/eu", "No relay runs eu", "Items sent — ")
	p.get("/?span=week").is(http.StatusBadRequest).has("week")
	p.get("/lanes/nowhere").is(http.StatusNotFound)

	p.db.Exec(t, `DROP TABLE weir.audits`)
	p.get("/").is(http.StatusOK).has("This part couldn't be read", admin.Unread, "Lost — ", "Preview: requeue 412")
}

func TestLaneSaysWhyItStandsStill(t *testing.T) {
	p := newPlant(t)
	p.down.Store(true)
	p.commit(20, "eu", "acme", "")
	halts := p.commit(1, "line", "gone", "")
	p.commit(2, "line", "acme", "")
	p.relay()
	p.shows("/lanes/eu", `eu can't send: Stripe doesn't answer\. It keeps trying\. Since \d`, "The next try is in [1-9]",
		"Why it stopped.* acme timeout: no answer in time.*Tries since [1-9]")
	p.down.Store(false)
	p.shows("/lanes/eu", "last hour: 20 accepted", "Items waiting 0 ")
	p.shows("/lanes/line", fmt.Sprintf("line is blocked by item %d,", halts))
	p.shows("/", `\[halted reason\]`, fmt.Sprintf(`Lane line is blocked by item %d\. 2 items wait`, halts), "Lane eu sends again, after")
}

func TestRelaysAreNotSummedWhileOneIsUnheard(t *testing.T) {
	p := newPlant(t)
	report := func(n int, r monitor.Report, lane monitor.LaneReport) { // of tomorrow, so that it doesn't age
		lane.Rate, lane.Batch = 100, 1
		r.Lanes = map[string]monitor.LaneReport{"eu": lane}
		p.db.Exec(t, `INSERT INTO weir.reports VALUES (to_timestamp($1), '', now() + interval '1 day', $2) ON CONFLICT (started_at) DO UPDATE SET report = $2`, n, r)
	}
	p.db.Exec(t, `
INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
SELECT 'relay-' || n, '1', to_timestamp(n), now() + interval '1 day', '{"eu": {"type": "stripe"}}' FROM generate_series(1, 2) n`)
	p.get("/lanes/eu").has("eu has a relay that hasn't reported")
	report(1, monitor.Report{Stream: monitor.Stream{Mode: "creating"}},
		monitor.LaneReport{Sent: 30, Isolated: 1, Longest: []schedule.Isolated{{Key: "cus_1 tokens", Code: "api_error"}}})
	p.get("/lanes/eu").has("Items sent — ", "relay-1 sends 30/s", "relay-2 hasn't reported", "keep failing for 1 pair", "cus_1 tokens", "api_error")
	report(2, monitor.Report{}, monitor.LaneReport{Sent: 12})
	p.get("/lanes/eu").has("eu is sending.", "Items sent 42/s of 100/s allowed")
	p.shows("/", "Nothing needs you", "Items sent 42/s", "New items — ", `\[polling\]`)

	troubled := monitor.Report{Troubles: []relay.Trouble{{Step: relay.StepClaim, Lane: "eu", Error: "permission denied", Fix: "grant it"}}}
	report(2, troubled, monitor.LaneReport{})
	p.get("/lanes/eu").has("A relay can't send in eu", "permission denied → grant it")
	report(2, troubled, monitor.LaneReport{Paused: schedule.Unauthorized, Pause: &relay.Pause{}})
	p.get("/lanes/eu").has("Stripe refuses weir's credentials. It needs you.")
	p.shows("/", "Two things need you", `\[trouble delayed polling\]`)
}

func TestLostAndBilledTwice(t *testing.T) {
	p := newPlant(t)
	ctx, store := t.Context(), machine.NewStore(p.pool, machine.DefaultPolicy())
	p.get("/").has("hasn't checked recently whether any item is lost", "Lost — ", "Billed twice — ")
	p.audit()

	resend := func(after string) machine.Ref {
		id := p.commit(1, "stripe", "acme", "")
		ref := p.claim(id).Ref()
		p.db.Exec(t, fmt.Sprintf(`SET LOCAL session_replication_role = replica; UPDATE weir.deliveries SET first_attempt_at = now() - interval '%s' WHERE id = %d`, after, id))
		_, err := store.Doubt(ctx, []machine.Failure{{Ref: ref, Code: "timeout"}})
		p.ok(err)
		p.ok(store.Recover(ctx, ref, machine.RecoverRetry, machine.Operator{Actor: "ada", Reason: "send it again"}))
		ref = p.claim(id).Ref()
		_, err = store.Accept(ctx, []machine.Acceptance{{Ref: ref}})
		p.ok(err)
		return ref
	}
	resend("2 hours")
	p.get("/").has("Lost 0 ", "Billed twice 0 ")
	late := resend("25 hours")
	p.get("/").has("1 item may be billed twice.", "Billed twice 1 ", fmt.Sprint("Open item ", late.ID))
	_, err := store.Confirm(ctx, []machine.Ref{late})
	p.ok(err)

	p.db.Exec(t, `SET LOCAL session_replication_role = replica;
		INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload) VALUES ('acme', 'a', 'test', '{}'), ('acme', 'b', 'test', '{}')`)
	p.audit()
	p.get("/").has("2 rows are lost.", "Lost 2 ", "Billed twice 0 ", "weir mend")
	p.db.Exec(t, `UPDATE weir.audits SET at = now() - interval '27 hours', next_at = now() - interval '27 hours'`)
	p.get("/").has("Lost — ")
}

func (p *plant) claim(id int64) *machine.Item {
	p.t.Helper()
	items, err := machine.NewStore(p.pool, machine.DefaultPolicy()).Claim(p.t.Context(), machine.Claimer{Exporter: "stripe", Owner: "relay-a"}, []int64{id})
	if len(items) != 1 {
		p.t.Fatalf("item %d wasn't claimed: %v", id, err)
	}
	return &items[0]
}

// reports stands in for a relay of the lane stripe. It was heard tomorrow, so that it doesn't age.
func (p *plant) reports(r monitor.Report) {
	p.db.Exec(p.t, `
INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
VALUES ('relay-a', '1', to_timestamp(1), now() + interval '1 day', '{"stripe": {"type": "stripe"}}')`)
	p.db.Exec(p.t, `INSERT INTO weir.reports VALUES (to_timestamp(1), '', now() + interval '1 day', $1)`, r)
}

func TestDroppedUsageNeedsAPerson(t *testing.T) {
	p := newPlant(t)
	p.reports(monitor.Report{})
	p.db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
VALUES ('t', 'a', 'stripe', 'test', '1', '{"customer": "nocus", "meter": "tokens", "value": "500", "timestamp": 1700000000}')`)
	_, err := machine.NewStore(p.pool, machine.DefaultPolicy()).Accept(t.Context(), []machine.Acceptance{{Ref: p.claim(1).Ref()}})
	p.ok(err)
	p.get("/items/1").has("Nothing to do: the provider has accepted it")
	p.db.Exec(t, `
INSERT INTO weir.drifts (exporter, mode, meter, customer, hour, formula, expected, found, side, why, candidates, next_check_at)
VALUES ('stripe', 'test', 'tokens', 'nocus', '2023-11-14 22:00Z', 'sum', 500, 0, 'unclear', 'No such customer', '[]', now())`)
	p.get("/").has("One thing needs you", "may have dropped 500 tokens (No such customer)")
	p.get("/reconcile").has("1 hour differs", "500 may not be billed", "Look for nocus")
	p.get("/items/1").has("may have dropped it", "No such customer")

	p.db.Exec(t, `UPDATE weir.drifts SET side = 'weir', found = 20`)
	p.get("/items/1").has("has counted 20 tokens")
	p.db.Exec(t, `UPDATE weir.drifts SET side = 'unclear', found = 500`)
	p.get("/reconcile").has("can't tell whether Stripe has the right usage for 1 hour")
}

func TestWrongCountsAreNoLoss(t *testing.T) {
	p := newPlant(t)
	p.reports(monitor.Report{Stream: monitor.Stream{Mode: "streaming", Drift: 9264}})
	p.audit()
	p.get("/").has("weir has lost no item", "Lost 0 ", "off by 9,264 items")
}

func TestPagesSayWhatHindersAnItem(t *testing.T) {
	p := newPlant(t)
	p.commit(2, "stripe", "acme", "")
	p.commit(1, "strpie", "acme", "")
	p.claim(2)
	p.db.Exec(t, `SET LOCAL session_replication_role = replica;
UPDATE weir.outbox SET inserted_at = now() - interval '3 hours';
UPDATE weir.deliveries SET lease_expires_at = now() - interval '1 hour' WHERE id = 2`)
	p.get("/items/2").has("waits for a relay to take it over", "its lease has expired", "No relay runs.")

	p.reports(monitor.Report{Stream: monitor.Stream{Mode: "streaming"}})
	p.get("/items/3").has("No relay runs its lane, strpie", "Preview: abandon")
	p.get("/items/1").has("Items wait in its lane (behind)")
	for _, path := range []string{"/", "/lanes/stripe"} {
		p.get(path).has("Lane stripe is behind", "Open item 1")
	}

	p.db.Exec(t, `SELECT pg_create_logical_replication_slot(current_database(), 'pgoutput')`) // which nobody reads
	p.get("/").has("The relay of lane stripe may have died")
}

// What takes too long to find for a page comes from the relays' inspection, as long as they keep it up to date.
func TestOverviewShowsWhatRelaysHaveInspected(t *testing.T) {
	p := newPlant(t)
	p.reports(monitor.Report{})
	p.db.Exec(t, `UPDATE weir.usage_partitions SET rows = 1, drift = '2 rows are there'`)
	p.audit()
	p.get("/").has("weir.usage_default: 2 rows are there")
	p.db.Exec(t, `UPDATE weir.audits SET next_at = now() - interval '1 hour' WHERE kind = 'problems'`)
	p.get("/").lacks("2 rows are there")
}

// On a phone, what to do follows the lanes' states, the most urgent first.
func TestPhoneShowsWhatToDoFirstByDeadline(t *testing.T) {
	p := newPlant(t)
	tab := p.tab()
	p.reports(monitor.Report{Problems: []problem.Case{
		{Code: "slot", Severity: problem.Note, Text: "It ends by itself."},
		{Code: "stale", Severity: problem.Warning, Text: "It has no deadline."},
		{Code: "progress", Severity: problem.Ticket, Text: "It can't wait."},
	}})
	p.commit(3, "stripe", "late", "meter_inactive")
	p.commit(1, "strpie", "latest", "")
	p.db.Exec(t, `
INSERT INTO weir.edges (tenant_key, at)
SELECT tenant, date_trunc('second', now()) + side * days * interval '1 day' -- without the earlier edge, the month's end would be a deadline
  FROM unnest('{soon,late,latest}'::text[]) WITH ORDINALITY e (tenant, days), unnest('{-1,1}'::int[]) side;
INSERT INTO weir.drifts (exporter, mode, meter, customer, hour, formula, expected, found, side, why, candidates, next_check_at)
VALUES ('stripe', 'test', 'tokens', 'soon', date_bin('1 hour', now(), '2000-01-01Z'), 'sum', 1, 2, 'provider', '', '[]', now())`)
	for _, width := range []int64{390, 320} {
		tab.Look(width, "light")
		tab.Open(p.url("/"))
		var seen struct {
			Headings, Needs []string
		}
		tab.Eval(`(shown => ({
			headings: shown("main h2").map(e => e.innerText),
			needs: shown("[data-need]").map(e => e.dataset.need),
		}))(selector => [...document.querySelectorAll(selector)].filter(e => e.checkVisibility())
			.sort((a, b) => a.getBoundingClientRect().top - b.getBoundingClientRect().top))`, &seen)
		if want := "[unserved progress drift reason stale slot]"; seen.Headings[1] != "What to do" || fmt.Sprint(seen.Needs) != want {
			t.Errorf("at %d pixels, want What to do second, with %s: got %+v", width, want, seen)
		}
	}
}
