package count

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// flush asks for all usage of the tenant a, and checks that one pass makes the items and answers.
func (h *hurried) flush(want string) {
	h.Helper()
	h.exec(`INSERT INTO weir.flushes (tenant_key, asked_at) VALUES ('a', now())`)
	if _, err := h.cutter.Cut(h.Context()); err != nil {
		h.Fatal(err)
	}
	if open := text(h.T, h.db, `SELECT count(*)::text FROM weir.flushes WHERE held IS DISTINCT FROM 0`); open != "0" {
		h.Fatal("the flush still waits, or has failed")
	}
	h.sends(want)
}

// dated checks the values and timestamps of all items so far, such as "5 at 00:29:59".
func (h *hurried) dated(want string) {
	h.Helper()
	got := text(h.T, h.db, `
		SELECT string_agg((payload ->> 'value') || ' at ' || substr(payload ->> 'timestamp', 12, 8), ', ' ORDER BY id)
		  FROM weir.outbox`)
	if got != want {
		h.Errorf("want %s, got %s", want, got)
	}
}

// edge ends a period of the tenant a at a time of the clock's first day, and divides the windows around it.
func (h *hurried) edge(at string) {
	h.Helper()
	h.exec(`INSERT INTO weir.edges (tenant_key, at) VALUES ('a', ('2026-03-10 ' || $1 || 'Z')::timestamptz)`, at)
	if err := divide.Recount(h.Context(), h.db); err != nil {
		h.Fatal(err)
	}
	cutAll(h.T, h.cutter)
}

// A subscription that ends right after a flush may have its line cut at the start of that minute.
func TestFlushedSumIsDatedBeforeThisMinute(t *testing.T) {
	begin := func(t *testing.T, every time.Duration) *hurried {
		h := newHurried(t, every)
		h.after(30*time.Minute + 20*time.Second)
		return h
	}
	t.Run("with usage from before", func(t *testing.T) {
		h := begin(t, 0)
		h.use("a", 4000, 20*time.Minute)
		h.use("a", 10, time.Second)
		h.flush("a 4010")
		h.dated("4010 at 00:29:59")
	})
	t.Run("not without", func(t *testing.T) {
		h := begin(t, 0)
		h.use("a", 10, time.Second)
		h.flush("a 10")
		h.dated("10 at 00:30:19")
	})
	t.Run("not across an edge", func(t *testing.T) {
		h := begin(t, 0)
		h.edge("00:30:05")
		h.use("a", 4000, 20*time.Minute)
		h.use("a", 10, time.Second)
		h.flush("a 4000, a 10")
		h.dated("4000 at 00:10:20, 10 at 00:30:19")
	})
	t.Run("after an item of this minute, which a late edge still finds", func(t *testing.T) {
		h := begin(t, 30*time.Second)
		h.use("a", 10, time.Second)
		h.sends("a 10")
		h.use("a", 4000, 20*time.Minute)
		h.flush("a 4000")
		h.after(time.Minute)
		h.edge("00:30:25")
		h.dated("10 at 00:30:19, 4000 at 00:29:59, -10 at 00:30:19, 10 at 00:29:59")
	})
	t.Run("an edge from before the flush gets its usage later", func(t *testing.T) {
		h := begin(t, 0)
		h.use("a", 4000, 20*time.Minute)
		h.use("a", 10, time.Second)
		h.flush("a 4010")
		h.edge("00:30:05")
		h.dated("4010 at 00:29:59, -10 at 00:29:59, 10 at 00:30:19")
	})
}

// Level × time adds up too, so a flush dates it like a sum.
func TestFlushedLevelTimeIsDatedBeforeThisMinute(t *testing.T) {
	newScales(t).play("level 08:00 3600", "08:00", "08:15:20", "flush", "08:15:20 = 920@08:14:59", "09:02 = 2680@08:59:59")
}

// One row that is dated ahead doesn't take its window's other usage into the future.
func TestSumIsNotDatedAfterNow(t *testing.T) {
	h := newHurried(t, time.Second)
	h.after(10 * time.Minute)
	h.use("a", 1, -10*time.Minute)
	h.sends("a 1")
	h.accept("a")
	h.after(time.Second)
	h.use("a", 300, 0)
	h.sends("a 300")
	h.dated("1 at 00:10:00, 300 at 00:10:01")
}

// A line that is closed keeps what it has billed. So usage that was sent before an edge isn't billed after it again, although
// its row is dated there. A correction isn't taken for such usage.
func TestUsageBilledAheadStaysBeforeALateEdge(t *testing.T) {
	for name, c := range map[string]struct {
		before, ahead, correction, after int
		want                             string
	}{
		"alone":              {ahead: 7, want: "7 at 00:10:00"},
		"with earlier usage": {before: 100, ahead: 7, want: "107 at 00:10:00"},
		"with later usage":   {ahead: 7, after: 50, want: "7 at 00:10:00, 50 at 00:25:00"},
		"with both":          {before: 100, ahead: 7, after: 50, want: "107 at 00:10:00, 50 at 00:25:00"},
		"a correction":       {before: 100, correction: -30, after: 50, want: "100 at 00:10:00, -30 at 00:10:00, 50 at 00:25:00"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHurried(t, time.Second)
			h.exec(`ALTER TABLE weir.outbox ALTER inserted_at SET DEFAULT clock.now()`)
			use := func(value int, ago time.Duration) {
				if value != 0 {
					h.use("a", value, ago)
				}
			}
			h.after(10 * time.Minute)
			use(c.before, 0)
			use(c.ahead, -10*time.Minute)
			cutAll(t, h.cutter)
			h.after(15 * time.Minute)
			use(c.correction, 15*time.Minute)
			use(c.after, 0)
			cutAll(t, h.cutter)
			h.edge("00:15:00")
			h.dated(c.want)
			if audits, err := report.ReadAudit(t.Context(), h.db); err != nil || audits[0].Drift() {
				t.Errorf("audit: %+v, %v", audits, err)
			}
		})
	}
}

// A sum sends nothing before its window begins, and no flush waits for that.
func TestSumWaitsForItsWindow(t *testing.T) {
	for _, every := range []time.Duration{time.Second, time.Minute} {
		h := newHurried(t, every)
		h.after(55 * time.Minute)
		h.use("a", 1, -10*time.Minute)
		h.sends("")
		h.after(2 * time.Minute)
		h.sends("")
		h.use("a", 300, 0)
		h.flush("a 300")
		h.after(3 * time.Minute)
		h.sends("a 1")
		h.dated("300 at 00:57:00, 1 at 01:00:00")
	}
}

// A row whose time is far off makes no item before that time, and no flush waits for it.
func TestSumFarAheadWaitsForItsTime(t *testing.T) {
	for _, every := range []time.Duration{0, 30 * time.Second, 5 * time.Minute} {
		h := newHurried(t, every)
		h.use("a", 1, -50*24*time.Hour)
		h.flush("")
		h.after(49 * 24 * time.Hour)
		h.sends("")
		h.after(26 * time.Hour)
		h.sends("a 1")
	}
}

// A window that is released from a hold waits like any other.
func TestReleasedSumFarAheadWaits(t *testing.T) {
	h := newHurried(t, 30*time.Second)
	h.use("a", 1, -50*24*time.Hour)
	h.sends("")
	h.exec(`UPDATE weir.windows SET held = 'no_customer', next_at = now()`)
	h.flush("")
	h.after(50 * 24 * time.Hour)
	h.sends("a 1")
}

// useFloat records a value of the tenant a that has more digits than an item takes.
func (h *hurried) useFloat(ago time.Duration) {
	h.exec(`INSERT INTO weir.usage (tenant_key, meter, value, at)
	        VALUES ('a', 'api', 1234.567890123456, now() - $1::interval)`, ago)
}

// The digits that an item can't take go with the window's next item, or at its end.
func TestDigitsWaitForTheNextItem(t *testing.T) {
	for _, every := range []time.Duration{10 * time.Second, 5 * time.Minute} {
		h := newHurried(t, every)
		for _, want := range []string{"a 1234.56789012345", "a 1234.56789012346"} {
			h.useFloat(0)
			cutAll(t, h.cutter)
			h.after(every)
			h.sends(want)
			h.accept("a")
			h.after(2 * every)
			h.sends("")
			h.exec(`UPDATE weir.windows SET next_at = now()`) // as weir run --once does
			h.sends("")
		}
		h.after(62*time.Minute - 6*every)
		h.sends("a 0.000000000002")
	}
}

// Those digits neither end the gathering in an outage, nor hasten the next item.
func TestDigitsKeepThePace(t *testing.T) {
	h := newHurried(t, 10*time.Second)
	h.useFloat(0)
	h.sends("a 1234.56789012345")
	h.after(time.Minute)
	h.useFloat(0)
	h.sends("")
	h.accept("a")
	h.sends("a 1234.56789012346")
	h.accept("a")
	h.after(9 * time.Second)
	h.useFloat(0)
	h.sends("")
	h.flush("a 1234.56789012345, a 0.000000000008")
}

// Digits that can't wait go out in the same pass. In the next one they would take new rows along, and leave digits again.
func TestDigitsOfAnEndedWindowStartNoChain(t *testing.T) {
	h := newHurried(t, 0)
	h.useFloat(3 * time.Hour)
	h.sends("")
	h.after(2 * time.Minute)
	if _, err := h.cutter.Cut(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.useFloat(3 * time.Hour)
	h.sends("a 1234.56789012345, a 0.000000000006")
}

// A level or a peak that is planned ahead is held, and goes out by itself when its time is near.
func TestPlannedLevelIsSentInTime(t *testing.T) {
	for _, meter := range []string{"last", "max"} {
		db := pgtest.Migrated(t)
		ahead := time.Now().AddDate(0, 3, 0).UTC()
		play(t, db, everyAggregate, "t "+meter+" 7 "+ahead.Format(time.RFC3339), "=",
			`DO $$ BEGIN ASSERT (SELECT held FROM weir.windows) = 'future'; END $$`,
			`UPDATE weir.windows SET (from_at, first_at, last_at, since) = (now(), now(), now(), NULL), next_at = now()`,
			"= t "+meter+" "+time.Now().UTC().Format("01")+" 7")
	}
}
