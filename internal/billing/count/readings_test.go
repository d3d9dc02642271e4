package count

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// readEvery is the step by which a job reads a key from one time to another. In the SQL of its level, n counts the runs.
func readEvery(interval, from, to, key, level string) string {
	return fmt.Sprintf(`INSERT INTO weir.usage (tenant_key, meter, at, key, value)
		SELECT 't', 'gb', at, '%s', %s FROM generate_series(timestamptz '%s', '%s', '%s') WITH ORDINALITY r (at, n)`,
		key, level, moment(from), moment(to), interval)
}

func expireAfter(interval string) string {
	return `UPDATE weir.meters SET expire_after = '` + interval + `'`
}

// A deleted volume is billed until its last reading expires. If all readings stop, weir says so.
func TestReadingsExpire(t *testing.T) {
	newScales(t).play(expireAfter("6 hours"),
		readEvery("4 hours", "00:00", "20:00", "kept", "10"), readEvery("4 hours", "00:00", "04:00", "deleted", "100"),
		"20:00", "20:02", "total 1200", "warns", // 10 for 20 hours, and 100 for 10
		"03-11T01:59", "warns", "03-11T03:00", "03-11T03:02", "total 1260", "warns no_readings",
		"level 03-11T03:00 0 kept", "warns", "03-11T03:03", "warns")
}

func TestReadingsExpireInDetail(t *testing.T) {
	pgtest.Long(t)
	from := func(hour, interval string) string {
		return fmt.Sprintf(`INSERT INTO weir.meters (meter, valid_from, mode, aggregate, dimensions, expire_after)
			VALUES ('gb', '%s', 'test', 'time_weighted', '{region}', %s)`, moment(hour), interval)
	}
	for name, steps := range map[string][]string{
		"a reading at the very end is in time": {expireAfter("2 hours"), "level 08:00 1", "08:00", "level 10:00 3", "10:00",
			"14:00", "14:02", "total 8"},
		"a late reading fills the gap": {expireAfter("2 hours"), "level 08:00 1", "level 12:00 1", "13:00", "13:02", "total 3",
			"level 10:00 5", "13:03", "13:05", "total 13"},
		"the usage so far ends too": {expireAfter("2 hours"), "level 08:00 4", "08:00", "12:30", "so_far 8"},
		"a new setting ends old readings, and refunds nothing": {"level 02:00 1 a", "level 09:00 10 b", "09:30",
			from("10:00", "'2 hours'"), "14:00", "14:02", "total 28"},
		"without the setting, levels go on": {expireAfter("2 hours"), "level 02:00 1 a", "level 09:00 10 b", "09:30",
			from("10:00", "NULL"), "14:00", "14:02", "total 52"},
	} {
		t.Run(name, func(t *testing.T) { newScales(t).play(steps...) })
	}
}

// Without expire_after, a warning names the deleted volume, until it gets its 0.
func TestStoppedReadingsAreNamed(t *testing.T) {
	s := newScales(t)
	s.play(readEvery("2 hours", "00:00", "20:00", "kept", "10"), readEvery("2 hours", "00:00", "08:00", "deleted", "100"),
		"level 01:00 7 read-once", "20:30", "warns stopped_readings")
	warnings, err := report.ReadWarnings(t.Context(), s.db)
	s.must(err)
	if w := warnings[0]; w.TenantKey != "t" || !strings.HasSuffix(w.Problem,
		`: "read-once" of tenant "t" at the level 7 since 2026-03-10T01:00:00Z, "deleted" of tenant "t" at the level 100 since 2026-03-10T08:00:00Z`) {
		t.Errorf("got %+v", w)
	}
	s.play("level 10:00 0 deleted", "20:31", "warns stopped_readings", "level 02:00 0 read-once", "20:32", "warns no_expiry",
		"03-11T01:59", "warns no_expiry", "03-11T02:01", "warns no_readings no_expiry",
		"level 03-11T02:00 10 kept", "warns no_expiry") // it only waits to be counted
}

// A job is noticed although each worker is read only once.
func TestWorkersThatReportOnce(t *testing.T) {
	workers := func(perRound int) string {
		return fmt.Sprintf(`INSERT INTO weir.usage (tenant_key, meter, at, key, value)
			SELECT 't', 'gb', at + n * interval '10 ms', concat('worker-', at, n), 4
			  FROM generate_series(timestamptz '%s', '%s', '1 hour') at, generate_series(1, %d) n`,
			moment("00:00"), moment("20:00"), perRound)
	}
	for name, steps := range map[string][]string{
		"alone":                {workers(3)},
		"beside a lasting key": {workers(20), readEvery("1 hour", "00:00", "20:00", "kept", "10")},
	} {
		t.Run(name, func(t *testing.T) { newScales(t).play(append(steps, "20:30", "warns stopped_readings")...) })
	}
}

func TestStoppedReadingsInDetail(t *testing.T) {
	pgtest.Long(t)
	kept := readEvery("1 hour", "00:00", "20:00", "kept", "10")
	deleted := readEvery("1 hour", "00:00", "08:00", "deleted", "100")
	for name, steps := range map[string][]string{
		"levels that always grow": {readEvery("1 hour", "00:00", "20:00", "kept", "n"),
			readEvery("1 hour", "00:00", "08:00", "deleted", "n"), "20:30", "warns stopped_readings"},
		"a volume with two readings": {kept, readEvery("1 hour", "03:00", "04:00", "brief", "5"), "20:30", "warns stopped_readings"},
		"two missed runs":            {kept, readEvery("1 hour", "00:00", "18:00", "slow", "5"), "20:30", "warns no_expiry"},
		"a key with a slower job":    {kept, readEvery("1 day", "03-04T00:00", "00:00", "daily", "5"), "20:30", "warns no_expiry"},
		"a level that is read again": {kept, deleted, "level 15:00 100 deleted", "20:30", "03-11T00:30", readEvery("1 hour", "21:00", "03-11T09:00", "kept", "10"), "03-11T09:30", "warns stopped_readings"},
		"one level that changed like clockwork": {readEvery("1 hour", "00:00", "15:00", "a", "n"),
			"level 01:00 1 b", "level 01:10 2 b", "level 07:00 3 b", "level 23:00 4 b", "03-12T00:00", "warns"},
		"a free tenant": {kept, deleted, `INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed)
			VALUES ('t', 'stripe', '2026-03-01Z', '-infinity', true)`, "20:30", "warns"},
	} {
		t.Run(name, func(t *testing.T) { newScales(t).play(steps...) })
	}
}
