package cli

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/fromstripe/reports"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/machine"
)

// The provider has too little of one customer, too much of another, and the last usage of a third.
func TestBusyHourAfterLostCommits(t *testing.T) {
	atBothProviders(t, func(t *testing.T, b *busyHour) {
		b.relay(func() { b.use(15, 10, "cus_1/a", "cus_2/a", "cus_3/a") })
		b.lose(3, 5, "cus_1/a")
		b.lose(3, 20, "cus_2/a")
		b.lose(2, 10, "cus_3/a")
		log := b.relay(func() { b.use(15, 10, "cus_1/a", "cus_2/a") })
		if strings.Contains(log, "copy.identities") {
			t.Error("the relay takes the lost history for another database")
		}
		status := b.person().run("status")
		b.bills("cus_1:285 cus_2:330 cus_3:170")

		for range 3 { // an impatient person doesn't postpone the correction
			b.person().run("reconcile", "--apply").wants(exitFindings)
		}
		b.wait(15 * time.Minute)
		second := b.person().run("reconcile", "--apply")
		b.send()
		b.bills("cus_1:300 cus_2:300 cus_3:150")
		second.wants(exitOK, "corrected")
		status.wants(exitOK, "by about", "weir reconcile --apply")
		b.compareTwice().wants(exitOK)
		b.run("list", "--in-doubt").wants(exitOK, "No items match")
		b.run("usage", "audit").wants(exitOK, "agrees")
	})
}

// A job records the usage of a past hour, and the failover loses the last that it has for one customer.
func TestLateUsageAfterLostCommits(t *testing.T) {
	atBothProviders(t, func(t *testing.T, b *busyHour) {
		b.relay(func() { b.use(2, 10, "cus_1/a", "cus_2/a") })
		b.lose(1, 20, "cus_1/a")
		b.lose(2, 10, "cus_2/a")
		b.db.Exec(t, `
SET LOCAL session_replication_role = replica;
UPDATE weir.outbox SET inserted_at = now() - interval '10 minutes';
UPDATE weir.home SET gaps = tstzmultirange(tstzrange(now() - interval '10 minutes', now() - interval '9 minutes'))`)
		b.relay(func() { b.use(2, 10, "cus_1/a") })
		b.compareTwice()
		b.send()
		b.bills("cus_1:40 cus_2:20")
	})
}

// Stripe's price ignores dimensions. Metronome's may not, and its search tells each series' difference.
func TestBusyHourWithSeveralSeries(t *testing.T) {
	atBothProviders(t, func(t *testing.T, b *busyHour) {
		series := []string{"cus_1/a", "cus_1/b", "cus_2/a", "cus_2/b"}
		b.relay(func() {
			b.use(1, 10, series...)
			if b.metronome == nil {
				b.await(`SELECT count(DISTINCT customer) >= 2 FROM weir.periods`)
			}
		})
		b.lose(11, 5, "cus_1/a")
		b.lose(2, 20, "cus_1/b")
		b.lose(1, 9, "cus_2/a") // these two cancel out
		b.lose(1, 11, "cus_2/b")
		b.relay(func() { b.use(14, 10, series...) })
		b.compareTwice()
		b.send()
		b.bills("cus_1:300 cus_2:300")
		if b.metronome != nil {
			got := b.metronomeSums(func(e metronome.Event) string { return e.CustomerID + "/" + e.Properties["model"] })
			if got != "map[cus_1/a:150 cus_1/b:150 cus_2/a:150 cus_2/b:150]" {
				t.Errorf("Metronome has %s", got)
			}
		}
		b.compareTwice().wants(exitOK)
	})
}

// A correction that the provider drops waits for a person. Another loss of commits gets its own correction.
func TestBusyHourIsCorrectedOnceForEachLoss(t *testing.T) {
	atBothProviders(t, func(t *testing.T, b *busyHour) {
		b.relay(func() { b.use(14, 10, "cus_1/a") })
		b.lose(1, 4, "cus_1/a")
		b.relay(func() { b.use(1, 10, "cus_1/a") })
		b.compareTwice()
		b.dropping(b.send)
		b.compareTwice().wants(exitFindings, "weir has 6 more")
		b.send()
		b.bills("cus_1:144")
		b.billShortfalls().wants(exitOK)
		b.send()
		b.bills("cus_1:150")

		b.lose(1, 3, "cus_1/a")
		b.db.Exec(t, `UPDATE weir.home SET gaps = gaps + tstzmultirange(tstzrange(now(), now() + interval '1 millisecond'))`)
		b.relay(func() { b.use(1, 10, "cus_1/a") })
		b.compareTwice()
		b.send()
		b.bills("cus_1:160")
	})
}

// A person has accepted what a lost history had sent, and then the application records that usage again.
func TestBusyHourWithAnAcknowledgedSurplus(t *testing.T) {
	atBothProviders(t, func(t *testing.T, b *busyHour) {
		b.relay(func() { b.use(1, 10, "cus_1/a") })
		b.lose(1, 7, "cus_1/a")
		b.compareTwice().wants(exitFindings, "has 7 more") // nothing shows that commits were lost
		b.person().yes("reconcile", "--acknowledge", "--reason", "it was used").wants(exitOK)
		b.relay(func() { b.use(1, 7, "cus_1/a") })
		b.compareTwice()
		b.send()
		b.bills("cus_1:17")
		b.person().run("reconcile", "--bill-shortfalls").wants(exitFindings, "--undo")
	})
}

func (b *busyHour) billShortfalls() *result {
	b.t.Helper()
	return b.person().yes("reconcile", "--bill-shortfalls", "--reason", "dropped")
}

func TestShortfallsOfAllHours(t *testing.T) {
	atBothProviders(t, func(t *testing.T, b *busyHour) {
		b.relay(func() {
			for range 2 {
				b.use(12, 10, "cus_1/a", "cus_2/a", "cus_3/a")
				b.dropping(func() { b.use(3, 10, "cus_1/a", "cus_2/a") })
				b.hour = b.hour.Add(time.Hour)
			}
		})
		person := b.person()
		person.run("reconcile", "--apply").wants(exitFindings, "--bill-shortfalls")
		person.run("reconcile", "--bill-shortfalls").wants(exitFindings, "may still be counting", "Nothing to bill")
		b.wait(15 * time.Minute)
		preview := person.run("reconcile", "--bill-shortfalls").wants(exitOK, "4 hours")
		confirm := []string{"reconcile", "--bill-shortfalls", "--yes", "--token", tokenIn(preview.stdout), "--reason", "dropped"}
		person.run(confirm...).wants(exitOK, "4 hours")
		person.run(confirm...).wants(exitFailed)
		b.compareTwice().wants(exitOK) // before the windows have sent it
		person.run("reconcile", "--bill-shortfalls").wants(exitOK, "Nothing to bill")
		b.send()
		b.bills("cus_1:300 cus_2:300 cus_3:240")
		b.compareTwice().wants(exitOK)
		b.run("usage", "audit").wants(exitOK, "agrees")
		b.run("operations").wants(exitOK, "bill-shortfalls")
	})
}

// withShortfall returns an hour of 17 whose second item, of 7, Stripe has dropped.
func withShortfall(t *testing.T, ago time.Duration) *busyHour {
	b := newBusyHour(t, "stripe", ago)
	b.relay(func() {
		b.use(1, 10, "cus_1/a")
		b.dropping(func() { b.use(1, 7, "cus_1/a") })
	})
	b.compareTwice().wants(exitFindings)
	return b
}

// reportDropped applies an error report that names that item.
func (b *busyHour) reportDropped() {
	b.t.Helper()
	var identity []byte
	if err := b.db.Pool().QueryRow(b.t.Context(), `SELECT identity FROM weir.outbox WHERE id = 2`).Scan(&identity); err != nil {
		b.t.Fatal(err)
	}
	group := evidence.FailureGroup{Code: "no_meter", Count: 1, Identities: [][32]byte{[32]byte(identity)}}
	report := &evidence.ErrorReport{ID: "evt_1", Errors: []evidence.FailureGroup{group}}
	to := machine.Destination{Exporter: "stripe", Mode: "test"}
	if _, err := reports.Apply(b.t.Context(), b.db.Pool(), to, report, slog.New(slog.DiscardHandler)); err != nil {
		b.t.Fatal(err)
	}
}

func TestShortfallIsNotBilledAgain(t *testing.T) {
	t.Parallel()
	b := withShortfall(t, 3*time.Hour)
	b.billShortfalls().wants(exitOK)
	b.reportDropped()
	for _, command := range []string{"replace", "requeue", "recover"} {
		b.run(command, "2").wants(exitFindings, "it is confirmed")
	}
	b.run("reconcile", "--undo", "1").wants(exitFailed, "can't be undone")
	b.send()
	b.bills("cus_1:17")
	b.sandbox.Advance(24 * time.Hour)
	b.run("invoices", "--customer", "cus_1").wants(exitOK, "1 equal, 0 differ")
}

func TestShortfallThatChangesAfterItsPreview(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for name, change := range map[string]func(*busyHour){
		"reported":     (*busyHour).reportDropped,
		"counted late": func(b *busyHour) { b.receive("late", "cus_1", "a", 3, b.hour) },
	} {
		t.Run(name, func(t *testing.T) {
			b := withShortfall(t, 3*time.Hour)
			token := tokenIn(b.person().run("reconcile", "--bill-shortfalls").wants(exitOK).stdout)
			change(b)
			b.person().run("reconcile", "--apply")
			b.person().run("reconcile", "--bill-shortfalls", "--yes", "--token", token, "--reason", "dropped").wants(exitFailed)
			b.billShortfalls()
			b.await(`SELECT corrected = 0 FROM weir.windows`)
		})
	}
}

// The hour's invoice is final. In either order, a repair and a carry bill the usage once.
func TestShortfallAndCarry(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for _, order := range []string{"carry repair carry", "repair carry carry"} {
		t.Run(order, func(t *testing.T) {
			b := withShortfall(t, 28*time.Hour)
			for step := range strings.FieldsSeq(order) {
				if step == "repair" {
					b.billShortfalls().wants(exitOK, "1 hour")
				} else if b.run("invoices").code == exitFindings {
					b.yes("invoices", "carry", "--reason", "missed").wants(exitOK)
				}
				b.send()
			}
			b.sandbox.Advance(24 * time.Hour)
			b.run("invoices", "--customer", "cus_1").wants(exitOK, " 17 too little, settled", "1 equal")
			b.await(`SELECT sum((payload ->> 'value')::numeric) = 17 FROM weir.outbox WHERE subject_kind = 'carry'`)
		})
	}
}
