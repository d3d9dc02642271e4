package count

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/billing/count/emit"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// hurried is a database whose meter api makes early items, with a clock that the test sets. That begins at 00:00 on
// 10 March.
type hurried struct {
	*testing.T
	db     *pgxpool.Pool
	cutter *pass.Cutter
	seen   string // the id of the latest item that a step has checked
}

func newHurried(t *testing.T, every time.Duration) *hurried {
	h := &hurried{T: t, db: clocked(t), seen: "0"}
	h.cutter = &pass.Cutter{DB: h.db}
	h.configure(every)
	return h
}

func (h *hurried) configure(every time.Duration) {
	h.Helper()
	m := DefaultMeter()
	m.Every = every
	if _, err := Configure(h.Context(), h.db, plan("relay", "test", m).Meters, nil); err != nil {
		h.Fatal(err)
	}
}

func (h *hurried) exec(sql string, args ...any) {
	h.Helper()
	if _, err := h.db.Exec(h.Context(), sql, args...); err != nil {
		h.Fatal(err)
	}
}

func (h *hurried) after(d time.Duration) { h.exec(`UPDATE clock.time SET at = at + $1::interval`, d) }

// use records usage that has happened some time ago.
func (h *hurried) use(tenant string, value int, ago time.Duration) {
	h.exec(`INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ($1, 'api', $2::int, now() - $3::interval)`, tenant, value, ago)
}

// sends makes a pass, and checks its items, such as "a 5, b 1".
func (h *hurried) sends(want string) {
	h.Helper()
	cutAll(h.T, h.cutter)
	got := text(h.T, h.db, `SELECT coalesce(string_agg(tenant_key || ' ' || (payload ->> 'value'), ', ' ORDER BY tenant_key, id), '')
	                          FROM weir.outbox WHERE id > $1::text::bigint`, h.seen)
	if got != want {
		h.Fatalf("at %s: want the items %q, got %q", text(h.T, h.db, `SELECT now()::text`), want, got)
	}
	h.seen = text(h.T, h.db, `SELECT coalesce(max(id), 0)::text FROM weir.outbox`)
}

// accept has the provider accept a tenant's pending items.
func (h *hurried) accept(tenant string) {
	h.exec(`UPDATE weir.deliveries
	           SET from_state = state, state = 'leased', attempts = 1, lease_token = 1, lease_owner = 'relay',
	               first_attempt_at = now(), lease_expires_at = now()
	         WHERE state = 'pending' AND id IN (SELECT id FROM weir.outbox WHERE tenant_key = $1)`, tenant)
	h.exec(`UPDATE weir.deliveries
	           SET from_state = state, state = 'accepted', accepted_at = now(), lease_owner = NULL, lease_expires_at = NULL
	         WHERE state = 'leased'`)
}

// A window sends in the pass that counts its usage, and at most once in every.
func TestEarlyItemsKeepTheirPace(t *testing.T) {
	h := newHurried(t, 10*time.Second)
	h.use("a", 5, 0)
	h.sends("a 5")
	h.accept("a")

	h.after(9 * time.Second)
	h.use("a", 1, 0)
	h.use("b", 2, 0)
	h.sends("b 2")
	done, err := h.cutter.Cut(t.Context())
	if want := time.Date(2026, 3, 10, 0, 0, 10, 0, time.UTC); err != nil || !done.Next.Equal(want) {
		t.Errorf("want the next pass at %v, got %+v, %v", want, done, err)
	}
	h.after(time.Second)
	h.sends("a 1")
	h.accept("a")

	h.after(time.Minute)
	h.sends("")
	h.use("a", 3, 0)
	h.sends("a 3")
}

// While a window's latest item isn't accepted, its usage gathers until it is, or until something has to send it.
func TestUsageGathers(t *testing.T) {
	for name, ends := range map[string]func(h *hurried){
		"the item is accepted": func(h *hurried) { h.accept("a") },
		"the window ends":      func(h *hurried) { h.after(62 * time.Minute) },
		"somebody flushes":     func(h *hurried) { h.exec(`INSERT INTO weir.flushes (tenant_key) VALUES ('a')`) },
		"the period ends": func(h *hurried) {
			h.exec(`INSERT INTO weir.edges (tenant_key, at) VALUES ('a', '2026-03-10T00:30Z')`)
			h.sends("")
			h.after(19 * time.Minute)
		},
		"the item is abandoned": func(h *hurried) {
			h.exec(`UPDATE weir.deliveries SET from_state = state, state = 'quarantined', quarantine_reason = 'unknown_meter'
			         WHERE state = 'pending'`)
			h.sends("")
			h.exec(`UPDATE weir.deliveries SET from_state = state, abandoned_at = now(), abandoned_by = 'me', abandon_reason = 'a test'
			         WHERE state = 'quarantined'`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHurried(t, time.Second)
			h.use("a", 5, 0)
			h.sends("a 5")
			for range 3 {
				h.after(3 * time.Minute)
				h.use("a", 1, 0)
				h.use("b", 1, 0)
				h.sends("b 1")
				h.accept("b")
			}
			ends(h)
			h.sends("a 3")
			h.after(time.Second)
			h.sends("")
		})
	}
}

// Late rows gather too, but not for ever, and only briefly if they could miss an invoice.
func TestLateRowsGather(t *testing.T) {
	for name, c := range map[string]struct {
		late, step, most time.Duration
		edge             string
	}{
		"in the period":        {late: 3 * time.Hour, step: 10 * time.Minute, most: time.Hour, edge: "2026-03-01Z"},
		"of the period before": {late: 3 * time.Hour, step: 10 * time.Second, most: time.Minute, edge: "2026-03-09T23:30Z"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHurried(t, time.Second)
			h.exec(`INSERT INTO weir.edges (tenant_key, at) VALUES ('a', $1::text::timestamptz)`, c.edge)
			h.use("a", 5, c.late)
			h.sends("a 5")
			for i := range time.Duration(3) {
				h.after(c.step)
				h.use("a", 1, c.late+(i+1)*c.step)
				h.sends("")
			}
			h.after(c.most - 2*c.step)
			h.sends("a 3")
		})
	}
}

// A new tenant's customer may be known a moment after its usage. That is no reason to hold its window, for a minute.
func TestEarlyWindowsAreHeldAfterAMinute(t *testing.T) {
	h := newHurried(t, time.Second)
	h.exec(`UPDATE weir.meters SET needs_customer = true`)
	const heldSQL = `SELECT coalesce(string_agg(tenant_key || ' ' || held, ', '), '') FROM weir.windows`
	h.use("a", 5, 0)
	h.use("b", 7, 0)
	h.sends("")
	h.exec(`INSERT INTO weir.customers (tenant_key, customer) VALUES ('a', 'cus_a')`)
	h.after(emit.EarlyRetry)
	h.sends("a 5")
	if got := text(t, h.db, heldSQL); got != "" {
		t.Errorf("held after a few seconds: %s", got)
	}
	h.after(time.Minute - emit.EarlyRetry)
	h.sends("")
	if got := text(t, h.db, heldSQL); got != "b no_customer" {
		t.Errorf("held after a minute: %q", got)
	}
	h.exec(`INSERT INTO weir.customers (tenant_key, customer) VALUES ('b', 'cus_b')`)
	h.sends("b 7")
}

// One window whose early item the database refuses stops no other.
func TestRefusedEarlyItem(t *testing.T) {
	h := newHurried(t, time.Second)
	h.exec(`ALTER TABLE weir.outbox ADD CONSTRAINT not_b CHECK (tenant_key <> 'b')`)
	for _, tenant := range []string{"a", "b", "c"} {
		h.use(tenant, 1, 0)
	}
	for range 4 {
		cutAll(t, h.cutter)
	}
	h.sends("a 1, c 1")
	if got := text(t, h.db, `SELECT held FROM weir.windows WHERE tenant_key = 'b'`); !strings.HasPrefix(got, "item_refused") {
		t.Errorf("got %s", got)
	}
}

// A change of every holds for open windows too.
func TestEveryChanges(t *testing.T) {
	h := newHurried(t, 0)
	h.use("a", 5, 0)
	h.sends("")
	h.configure(time.Second)
	h.use("a", 1, 0)
	h.sends("a 6")
	h.accept("a")

	h.configure(time.Minute)
	h.after(time.Second)
	h.use("a", 2, 0)
	h.sends("")
	h.after(time.Minute)
	h.sends("a 2")
	h.use("a", 3, 0)
	h.after(time.Minute)
	h.sends("")
	h.after(time.Minute)
	h.sends("a 3") // at a minute, nothing gathers
}

// The item of gathered usage is as late as that usage, less the planned wait.
func TestGatheredUsageKeepsItsLag(t *testing.T) {
	h := newHurried(t, 10*time.Second)
	h.use("a", 5, 0)
	h.sends("a 5")
	h.after(20 * time.Second)
	h.use("a", 1, 0)
	h.sends("")
	h.after(time.Minute)
	h.use("a", 1, 0)
	h.accept("a")
	h.sends("a 2")
	const dueSQL = `SELECT string_agg(coalesce(to_char(due_at, 'MI:SS'), 'on time'), ', ' ORDER BY id) FROM weir.outbox`
	if got := text(t, h.db, dueSQL); got != "on time, 00:30" {
		t.Errorf("got %s", got)
	}
}

// An idle relay notices that an item was accepted, and sends what has gathered behind it.
func TestCounterSendsWhatHasGathered(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	db.Exec(t, `UPDATE weir.meters SET every = '1 minute', early_every = '1 second'`)
	h := &hurried{T: t, db: db.Pool()}
	c := &Counter{DB: relaytest.Pool(t, db), Interval: 20 * time.Millisecond, Sparing: time.Hour}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		c.Run(ctx)
	}()
	defer func() {
		stop()
		<-ended
	}()

	h.use("a", 5, 0)
	pgtest.Eventually(t, time.Minute, func() bool { return c.Status().Items == 1 })
	h.use("a", 1, 0)
	pgtest.Eventually(t, time.Minute, func() error {
		if c.Status().Rows < 2 || text(t, h.db, `SELECT (max(early_at) < now())::text FROM weir.windows`) != "true" {
			return errors.New("the second row's turn hasn't come")
		}
		return nil
	})
	if items := c.Status().Items; items != 1 {
		t.Fatalf("want 1 item while that isn't accepted, got %d", items)
	}
	h.accept("a")
	pgtest.Eventually(t, time.Minute, func() bool { return c.Status().Items == 2 })
}

func TestLeastEvery(t *testing.T) {
	for _, c := range []struct {
		aggregate string
		every     time.Duration
		want      string
	}{
		{aggregate: "sum", every: time.Second},
		{aggregate: "count", every: 1500 * time.Millisecond},
		{aggregate: "sum", every: 999 * time.Millisecond, want: "need 1s or more"},
		{aggregate: "max", every: time.Minute},
		{aggregate: "max", every: 59 * time.Second, want: "only sum and count can send more often"},
		{aggregate: store.Weighted, every: time.Second, want: "need 1m or more"},
	} {
		m := DefaultMeter()
		m.Aggregate = c.aggregate
		m.Every = c.every
		err := m.validate()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s every %v: want %q, got %v", c.aggregate, c.every, c.want, err)
		}
	}
}

// A relay whose tick has met another one's pass tries again soon. Otherwise its ticks would meet that relay's for good,
// and one of release 0.8.0 makes no early items.
func TestRelayStepsAsideFromAnotherOnesTicks(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	db.Exec(t, `UPDATE weir.meters SET every = '1 minute', early_every = '1 second'`)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter) VALUES ('a', 'api')`)
	rival, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer rival.Rollback(t.Context())
	if _, err := rival.Exec(t.Context(), `SELECT FROM weir.cursors FOR UPDATE`); err != nil {
		t.Fatal(err)
	}
	c := &Counter{DB: relaytest.Pool(t, db), Interval: time.Hour}
	c.tick(t.Context())
	if left := time.Until(c.plan().NextTick()); left <= 0 || left > c.Interval/2 {
		t.Errorf("want the next tick well before the other relay's, got it in %v", left)
	}
}

func TestRelayWaitsForAnotherOnesRest(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `UPDATE weir.cursors SET rests_until = clock_timestamp() + interval '200 ms'`)
	second := &Counter{DB: relaytest.Pool(t, db)}
	second.awaitRest(t.Context())
	if over := text(t, db.Pool(), `SELECT (rests_until <= now())::text FROM weir.cursors`); over != "true" {
		t.Error("another relay hasn't waited for the end of the rest")
	}
}
