package cli

import (
	"context"
	"slices"
	"testing"
	"time"
)

// countLate gives the provider an amount that it has accepted earlier, and has left out of its sums until now.
func (b *busyHour) countLate(customer string, value int) {
	b.t.Helper()
	b.receive("late", customer, "a", value, b.hour.Add(40*time.Minute))
}

// The sums lack more than the lost identifiers can explain, because they are late.
func TestLateSumsAfterLostCommitsAreNotBilledAgain(t *testing.T) {
	t.Parallel()
	b := newBusyHour(t, "stripe", 3*time.Hour)
	b.relay(func() { b.use(1, 10, "cus_1/a") })
	b.lose(1, 4, "cus_1/a")
	b.relay(func() {
		b.use(1, 10, "cus_1/a")
		b.dropping(func() { b.use(1, 5000, "cus_1/a") })
	})
	left := b.compareTwice()
	status := b.person().run("status")
	b.countLate("cus_1", 5000)
	b.compareTwice()
	b.send()
	b.bills("cus_1:5020")
	left.wants(exitFindings, "--bill-shortfalls")
	status.wants(exitOK, "--bill-shortfalls")
}

// So little is late that the lost identifiers could explain it. Relays bill it, and take it back once it is counted.
func TestRepairOfLateSumsIsTakenBack(t *testing.T) {
	t.Parallel()
	b := newBusyHour(t, "stripe", 3*time.Hour)
	b.relay(func() { b.use(1, 10, "cus_1/a") })
	b.lose(1, 80, "cus_1/a")
	b.relay(func() {
		b.use(1, 100, "cus_1/a")
		b.dropping(func() { b.use(1, 50, "cus_1/a") })
	})
	b.compareTwice()
	b.send()
	b.countLate("cus_1", 50)
	b.compareTwice()
	b.dropping(b.send)
	b.compareTwice().wants(exitFindings) // the credit is late too, and isn't sent twice
	b.send()
	var credits []string
	const creditsSQL = `SELECT array_agg(payload ->> 'value') FROM weir.outbox WHERE (payload ->> 'value')::numeric < 0`
	if err := b.db.Pool().QueryRow(t.Context(), creditsSQL).Scan(&credits); err != nil || !slices.Equal(credits, []string{"-50"}) {
		t.Fatalf("relays have sent the credits %v, want one of -50: %v", credits, err)
	}
	b.receive("late credit", "cus_1", "a", -50, b.hour.Add(40*time.Minute))
	b.bills("cus_1:160")
	b.compareTwice().wants(exitOK)
	b.run("usage", "audit").wants(exitOK, "agrees")
}

// The application records the lost rows of a second series only after the hour has been repaired.
func TestRepairedHourMeetsAnotherLostIdentifier(t *testing.T) {
	t.Parallel()
	b := newBusyHour(t, "stripe", 3*time.Hour)
	b.relay(func() {
		b.use(1, 10, "cus_1/a", "cus_1/b")
		b.await(`EXISTS (SELECT FROM weir.periods)`)
	})
	b.lose(1, 4, "cus_1/a")
	b.lose(1, 7, "cus_1/b")
	b.relay(func() { b.use(1, 10, "cus_1/a") })
	b.compareTwice()
	b.send()
	b.bills("cus_1:30")
	b.relay(func() { b.use(1, 7, "cus_1/b") })
	b.compareTwice()
	b.send()
	b.bills("cus_1:37")
	b.compareTwice().wants(exitOK)
}

func TestDroppedCreditIsRepaired(t *testing.T) {
	t.Parallel()
	b := newBusyHour(t, "stripe", 3*time.Hour)
	b.relay(func() {
		b.use(1, 10, "cus_1/a")
		b.dropping(func() { b.use(1, -3, "cus_1/a") })
	})
	b.compareTwice().wants(exitFindings, "has 3 more", "--missing")
	b.person().run("reconcile", "--missing", "1").wants(exitFailed, "add up to exactly that")
	b.person().yes("reconcile", "--missing", "2", "--reason", "dropped").wants(exitOK)
	token := tokenIn(b.run("replace", "2").wants(exitOK).stdout)
	b.run("replace", "--yes", "--token", token, "--reason", "dropped").wants(exitOK)
	b.send()
	b.bills("cus_1:7")
	b.compareTwice().wants(exitOK)
	b.run("usage", "audit").wants(exitOK, "agrees")
}

// Stripe has forgotten the lost identifiers by the time that the application records its lost rows again. The
// item is dated after the restore, since the hour has later rows too.
func TestLostRowsAreRecordedAgainADayLater(t *testing.T) {
	t.Parallel()
	b := newBusyHour(t, "stripe", 27*time.Hour)
	b.relay(func() { b.use(1, 10, "cus_1/a") })
	b.person().run("reconcile", "--apply").wants(exitOK)
	b.lose(3, 20, "cus_1/a")
	b.sandbox.Advance(25 * time.Hour)
	b.db.Exec(t, `UPDATE weir.home SET absent = range_merge(gaps)`)

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan *result, 1)
	go func() { done <- b.runContext(ctx, "run") }()
	b.db.Exec(t, `
INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions) VALUES ('cus_1', 'tokens', 65, $1, '{"model": "a"}')`,
		b.hour.Add(30*time.Minute))
	b.await(`SELECT NOT open FROM weir.deliveries WHERE id = 2`)
	stop()
	(<-done).wants(exitOK)
	b.bills("cus_1:70")

	b.run("status").wants(exitOK, "weir recover ID --as accepted")
	b.run("show", "2").wants(exitOK, "some of this item", "--as accepted")
	token := tokenIn(b.person().run("recover", "2", "--as", "accepted").stdout)
	b.person().run("recover", "--yes", "--token", token, "--reason", "sent before the restore").wants(exitOK)
	b.compareTwice()
	b.send()
	b.bills("cus_1:75")
}
