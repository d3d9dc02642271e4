package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Read as UTC, a new customer's first hours would fall before its subscription, and be free.
func TestLocalTimesAreInvoiced(t *testing.T) {
	pgtest.Long(t)
	const settings = `
usage:
  unbilled: {free: [no_subscription]}
  meters: {tokens: {every: 30s, carry_forward: true, write_off_up_to: 50000}}
`
	const table = "  tables: {req: {tenant: cus, at: at, %smeters: {tokens: {value: n}}}}"
	s := newMonthlyPayer(t, `CREATE TABLE req (id bigserial PRIMARY KEY, cus text, n int, at timestamp DEFAULT localtimestamp)`,
		settings)
	configure(t, s.cli, settings+fmt.Sprintf(table, ""))
	s.run("migrate", "up").wants(exitFailed, "usage.tables.req", "time_zone: America/Los_Angeles", "time_zone: UTC")
	if _, err := s.db.Pool().Exec(t.Context(), s.run("migrate", "sql").stdout); !strings.Contains(fmt.Sprint(err), "time_zone") {
		t.Errorf("the SQL for another migration tool: got %v", err)
	}

	configure(t, s.cli, settings+fmt.Sprintf(table, "time_zone: America/Los_Angeles, "))
	s.run("migrate", "up").wants(exitOK, "Applied")
	s.subscribe(time.Since(s.zero)-time.Minute, "new", "flexible", "tokens")
	s.db.Exec(t, `SET LOCAL timezone = 'America/Los_Angeles'; INSERT INTO req (cus, n) SELECT 'cus_new', 100 FROM generate_series(1, 20)`)
	s.run("run", "--once", "--flush").wants(exitOK)
	s.invoiced("new[{2000}]")
}

// Day and month are swapped, in raw usage and in a followed table. After the correction nobody is needed.
func TestCorrectedFutureUsageNeedsNobody(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, `CREATE TABLE req (id bigserial PRIMARY KEY, cus text, n int, at timestamptz)`, `
usage:
  meters: {tokens: {every: 30s, carry_forward: true, write_off_up_to: 50000}}
  tables: {req: {tenant: cus, at: at, meters: {tokens: {value: n}}}}
`)
	wrong := time.Now().AddDate(0, 4, 0)
	const raw = `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_a', 'tokens', $1::int, $2)`
	s.db.Exec(t, raw, 2000, wrong)
	s.db.Exec(t, `INSERT INTO req (cus, n, at) VALUES ('cus_a', 300, $1)`, wrong.Add(3*time.Hour))
	s.run("run", "--once", "--flush").wants(exitOK)
	const named = "dated in the future"
	s.run("doctor").wants(exitFindings, named)
	if status := s.run("status").stdout; !strings.Contains(status, named) || strings.Contains(status, "Nothing needs you") {
		t.Errorf("the status is\n%s", status)
	}

	s.db.Exec(t, raw, -2000, wrong)
	s.db.Exec(t, raw, 2000, time.Now())
	s.db.Exec(t, `UPDATE req SET at = now()`)
	s.run("run", "--once", "--flush").wants(exitOK)
	s.run("doctor").wants(exitOK)
	s.has("0 0", `SELECT concat((SELECT count(*) FROM weir.deliveries WHERE state = 'quarantined'), ' ', count(*))
	                FROM weir.windows WHERE next_at IS NOT NULL`)
	s.invoicedAtTheMonthsEnd("a[{2300}]")
}

func TestCorrectedFuturePeakRaisesNoAlarm(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, `SELECT`, `usage: {meters: {tokens: {aggregate: max, repeat: false}}}`)
	wrong := time.Now().AddDate(1, 0, 0).Truncate(time.Second)
	const raw = `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_a', 'tokens', 9, $1)`
	s.db.Exec(t, raw, wrong)
	s.run("run", "--once", "--flush")
	const named = "dated in the future"
	s.run("doctor").wants(exitFindings, named)

	s.yes("usage", "write-off", "--held", "future", "--reason", "a wrong year").wants(exitOK)
	s.db.Exec(t, raw, time.Now())
	s.run("run", "--once", "--flush").wants(exitOK)
	if checks := s.run("doctor").wants(exitOK).stdout; strings.Contains(checks, named) {
		t.Errorf("weir doctor says\n%s", checks)
	}
	s.invoicedAtTheMonthsEnd("a[{9}]")
}

// The year is wrong, so the item is quarantined. Its correction takes it out of the queue, and refunds nothing.
func TestCorrectedOldUsageNeedsNobody(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, `SELECT`, `usage: {meters: {tokens: {every: 30s, carry_forward: true, write_off_up_to: 50000}}}`)
	wrong := time.Now().AddDate(-1, 0, 0)
	const raw = `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_a', 'tokens', $1::int, $2)`
	s.db.Exec(t, raw, 2000, wrong)
	s.run("run", "--once", "--flush")
	s.run("doctor").wants(exitFindings, "timestamp_window")

	s.db.Exec(t, raw, -2000, wrong)
	s.db.Exec(t, raw, 2000, time.Now())
	s.run("run", "--once", "--flush").wants(exitOK)
	s.run("doctor").wants(exitOK)
	s.run("usage", "audit").wants(exitOK)
	s.invoicedAtTheMonthsEnd("a[{2000}]")
}
