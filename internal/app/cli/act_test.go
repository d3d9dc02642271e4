package cli

import (
	"strconv"
	"strings"
	"testing"

	"github.com/weir-relay/weir/machine"
)

func arg(n int64) string { return strconv.FormatInt(n, 10) }

func TestRequeue(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	a := stage(t, db, "a", machine.Quarantined)
	b := stage(t, db, "b", machine.Quarantined)
	done := stage(t, db, "c", machine.Accepted)

	c.run("requeue", arg(a)).wants(exitOK, "Would requeue 1 item. Nothing was changed. To do exactly this", "weir requeue --yes --token ")
	if got := stateOf(t, db, a); got != machine.Quarantined {
		t.Errorf("the preview moved the item: %s", got)
	}
	c.run("requeue", arg(a), "--yes").wants(exitUsage, "--reason")
	c.run("release", arg(a), "--yes", "--reason", "why").wants(exitUsage, "--yes needs --token")
	shown := c.run("requeue", arg(a), arg(done), "99").wants(exitFindings,
		"item 3: it is accepted: requeue only takes items that are quarantined", "item 99: no such item")
	c.run("requeue", "--yes", "--token", tokenIn(shown.stdout), "--reason", "meter made", "--actor", "ann").wants(exitOK, "requeue: 1 item moved, by ann")
	if got := stateOf(t, db, a); got != machine.Pending {
		t.Errorf("got %s, want pending", got)
	}
	c.run("requeue", "--quarantine-reason", "other").wants(exitOK, "no items match")
	c.confirm("why", "requeue", "--quarantine-reason", "unknown_meter").wants(exitOK, "1 item moved")
	if got := stateOf(t, db, b); got != machine.Pending {
		t.Errorf("got %s, want pending", got)
	}
	c.run("requeue").wants(exitUsage, "name ids or identifiers, or add a filter")
	c.run("requeue", "1", "--tenant", "t").wants(exitUsage, "not both")
}

func TestRecover(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	for as, state := range map[string]machine.State{"accepted": machine.Accepted, "pending": machine.Pending, "rejected": machine.Rejected} {
		item := stage(t, db, as, machine.Uncertain)
		c.run("recover", arg(item), "--as", as).wants(exitOK, "Would recover 1 item")
		c.confirm("looked", "recover", arg(item), "--as", as).wants(exitOK, "1 item moved")
		if now := stateOf(t, db, item); now != state {
			t.Errorf("--as %s: got %s", as, now)
		}
	}
	c.run("recover", "1", "--yes").wants(exitUsage, "--token")
	c.run("recover", "1", "--as", "accepted", "--token", "x").wants(exitUsage, "remove --as")
	c.run("recover", "1", "--as", "lost").wants(exitUsage, "accepted, pending or rejected")

	old := stage(t, db, "old", machine.Uncertain)
	db.Exec(t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	db.Exec(t, `UPDATE weir.deliveries SET first_attempt_at = first_attempt_at - interval '30 hours' WHERE id = $1`, old)
	db.Exec(t, `ALTER TABLE weir.deliveries ENABLE TRIGGER transition`)
	c.run("recover", arg(old), "--as", "pending").wants(exitOK, "CAUTION", "--as pending bills it twice")
	c.run("recover", arg(old), "--as", "accepted").wants(exitOK, "Would recover")
}

func TestAbandon(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	rejected := stage(t, db, "a", machine.Rejected)
	stage(t, db, "b", machine.Quarantined)
	pending := stage(t, db, "c", machine.Pending)
	c.run("abandon", arg(rejected)).wants(exitOK, "CAUTION", "never billed", "Nothing was changed")
	c.confirm("written off", "abandon", "--tenant", "t1").wants(exitOK, "2 items moved")
	c.run("abandon", arg(rejected)).wants(exitFindings, "it is abandoned")
	if got := stateOf(t, db, pending); got != machine.Pending {
		t.Errorf("a filter abandoned a pending item that nobody asked for: %s", got)
	}
	c.confirm("never used", "abandon", "--tenant", "t1", "--state", "pending").wants(exitOK, "1 item moved")
	c.run("show", arg(pending)).wants(exitOK, "quarantined", "abandoned", "never used", "pending → quarantined")
	c.run("abandon", arg(stage(t, db, "d", machine.Accepted))).wants(exitFindings, "abandon only takes items that are rejected, quarantined or pending")
	c.run("abandon", "--state", "accepted", "--tenant", "t1").wants(exitUsage, "abandon only takes items")
	c.run("list", "--attention").wants(exitOK, "No items match.")
	c.run("list", "--state", "rejected").wants(exitOK, "No items match.")
	c.run("list", "--state", "rejected", "--include-abandoned").wants(exitOK, "abandoned: written off")
}

func TestActInPages(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, quarantine_reason)
		SELECT 't1', 'r' || n, 'test', '1', '{}', 'hold' FROM generate_series(1, $1) n`, 1005)
	c.run("requeue", "--tenant", "t1").wants(exitOK, "… and 985 more", "Would requeue 1,005 items")
	c.confirm("why", "requeue", "--tenant", "t1", "--limit", "3").wants(exitOK, "3 items moved")
	c.confirm("why", "requeue", "--tenant", "t1").wants(exitOK, "1,002 items moved")
}

func TestGC(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	for _, state := range machine.States {
		stage(t, db, "old-"+string(state), state)
	}
	c.confirm("why", "abandon", "--tenant", "t1", "--error", "http_500").wants(exitOK, "1 item moved")
	db.Exec(t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	db.Exec(t, `UPDATE weir.deliveries SET accepted_at = accepted_at - interval '50 days', confirmed_at = confirmed_at - interval '50 days',
		abandoned_at = abandoned_at - interval '50 days'`)
	db.Exec(t, `ALTER TABLE weir.deliveries ENABLE TRIGGER transition`)
	stage(t, db, "new-confirmed", machine.Confirmed)

	c.run("gc", "--keep", "1d", "--yes").wants(exitUsage, "35 days", "--force")
	c.run("gc", "--keep", "soon").wants(exitUsage, "not a duration")
	c.run("gc").wants(exitOK, "confirmed", "abandoned", "Would remove 2 items", "Nothing was changed")
	c.run("gc", "--include-accepted").wants(exitOK, "Would remove 3 items")
	if n := countItems(t, db); n != 8 {
		t.Errorf("the preview removed items: %d are left of 8", n)
	}
	c.yes("gc", "--keep", "60d").wants(exitOK, "Removed 0 items")
	c.yes("gc", "--include-accepted").wants(exitOK, "Removed 3 items")
	if n := countItems(t, db); n != 5 {
		t.Errorf("%d items are left, want 5", n)
	}
	var got struct {
		Performed bool
		Items     int64
	}
	c.run("gc", "--yes", "--token", "").wants(exitUsage, "--token")
	token := tokenIn(c.run("gc", "--keep", "0s", "--force").wants(exitOK, "Would remove 1 item").stdout)
	stage(t, db, "rests since", machine.Confirmed)
	c.run("gc", "--keep", "1h", "--force", "--yes", "--token", token).wants(exitFailed, "nothing was done")
	c.run("gc", "--keep", "0s", "--force", "--yes", "--token", token, "--json").json(&got)
	if !got.Performed || got.Items != 1 {
		t.Errorf("got %+v", got)
	}
}

// A record of a handled message goes once its sender can't repeat it, and not before, whatever --force says.
func TestGCForgetsHandledMessages(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, `INSERT INTO weir.inbox (consumer, message_id, received_at)
		SELECT consumer, age::text, clock_timestamp() - age * interval '1 day'
		  FROM unnest(ARRAY['stripe:stripe', 'app', 'other']) consumer, unnest(ARRAY[1, 31, 37, 50]) age`)
	left := func(want string) {
		t.Helper()
		var got string
		if err := db.Pool().QueryRow(t.Context(), `SELECT string_agg(consumer || ' ' || message_id, ', ' ORDER BY consumer, message_id) FROM weir.inbox
			WHERE consumer <> 'other'`).Scan(&got); err != nil || got != want {
			t.Errorf("left: %s, %v\nwant: %s", got, err, want)
		}
	}
	c.run("gc").wants(exitOK, "Would remove 1 handled message of stripe:stripe", "Nothing was changed")
	left("app 1, app 31, app 37, app 50, stripe:stripe 1, stripe:stripe 31, stripe:stripe 37, stripe:stripe 50")
	c.yes("gc").wants(exitOK, "Removed 1 handled message")
	c.yes("gc", "--keep", "0s", "--force").wants(exitOK, "Removed 1 handled message")
	left("app 1, app 31, app 37, app 50, stripe:stripe 1, stripe:stripe 31")
	c.yes("inbox", "prune", "app", "--keep", "40d").wants(exitOK, "Removed 1 handled message")
	left("app 1, app 31, app 37, stripe:stripe 1, stripe:stripe 31")
	var others int
	if err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.inbox WHERE consumer = 'other'`).Scan(&others); err != nil || others != 4 {
		t.Errorf("another consumer has %d records left of 4, %v", others, err)
	}
}

// tokenIn finds the token that a preview has printed.
func tokenIn(text string) string {
	_, rest, _ := strings.Cut(text, "--token ")
	return strings.Fields(rest)[0]
}

// What --yes does is what the preview showed. An item that has come since isn't touched, nor one that has moved, nor another
// one that has got its id.
func TestPreviewIsFenced(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	moved, same, other := stage(t, db, "a", machine.Quarantined), stage(t, db, "b", machine.Quarantined), stage(t, db, "c", machine.Quarantined)
	token := tokenIn(c.run("requeue", "--tenant", "t1").wants(exitOK, "Would requeue 3 items").stdout)
	late := stage(t, db, "d", machine.Quarantined)
	c.confirm("why", "abandon", arg(moved)).wants(exitOK, "1 item moved")
	db.Exec(t, `ALTER TABLE weir.outbox DISABLE TRIGGER USER`)
	db.Exec(t, `UPDATE weir.outbox SET subject_ref = 'another history', identity = sha256('another') WHERE id = $1`, other)
	db.Exec(t, `ALTER TABLE weir.outbox ENABLE TRIGGER USER`)
	c.run("abandon", "--yes", "--token", token, "--reason", "why").wants(exitFailed, "run the preview again")
	c.run("requeue", "--yes", "--token", token, "--reason", "why", "--tenant", "t1").wants(exitUsage, "remove the ids and filters")
	c.run("requeue", "--yes", "--token", token, "--reason", "why").wants(exitFindings, "1 item moved", "Left unchanged: 2 items")
	for id, want := range map[int64]machine.State{moved: machine.Quarantined, same: machine.Pending, other: machine.Quarantined, late: machine.Quarantined} {
		if got := stateOf(t, db, id); got != want {
			t.Errorf("item %d is %s, want %s", id, got, want)
		}
	}
}

func TestHold(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	pending, leased := stage(t, db, "a", machine.Pending), stage(t, db, "b", machine.Leased)
	broken := stage(t, db, "c", machine.Quarantined)
	c.run("hold", "--tenant", "t1").wants(exitFindings, "Would hold 1 item", "item 2: a relay is sending it")
	c.run("hold", "--customer", "cus_2").wants(exitOK, "no items match")
	c.confirm("disputed", "hold", "--customer", "cus_1").wants(exitOK, "1 item moved")
	for id, want := range map[int64]machine.State{pending: machine.Quarantined, leased: machine.Leased, broken: machine.Quarantined} {
		if got := stateOf(t, db, id); got != want {
			t.Errorf("item %d is %s, want %s", id, got, want)
		}
	}
	c.run("show", arg(pending)).wants(exitOK, "held: disputed", "weir release 1")
	c.run("release", arg(broken)).wants(exitFindings, "isn't on hold")
	c.confirm("agreed", "release").wants(exitOK, "1 item moved")
	if got := stateOf(t, db, pending); got != machine.Pending {
		t.Errorf("got %s, want pending", got)
	}
}
