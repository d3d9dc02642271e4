package cli

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const (
	storageMeter = "storage: {aggregate: time_weighted, event: tokens}"
	usersMeter   = "users: {aggregate: unique}"
	heldCode     = "usage.levels_held"
)

func (s *subscribed) meters(list ...string) {
	configure(s.t, s.cli, "reconcile: {interval: 1ms}\nusage: {meters: {"+strings.Join(list, ", ")+"}}")
}

// fullHour returns the time of the nth full hour after the start.
func (s *subscribed) fullHour(n time.Duration) time.Duration {
	return s.zero.Truncate(time.Hour).Add(n * time.Hour).Sub(s.zero)
}

// newStoring has a level of 100 since the first full hour. Relays have billed it for three hours, and then stopped.
func newStoring(t *testing.T) *subscribed {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.meters(storageMeter, usersMeter)
	s.subscribe(0, "c", "classic", "tokens")
	s.use(s.fullHour(1), "c", "storage", 100)
	stopped := s.zero.Add(s.fullHour(4))
	// The database's clock can't be set back, so a 0 stops the relay there, and is then taken away.
	s.db.Exec(t, `INSERT INTO weir.levels VALUES ('cus_c', 'storage', '{}', '', $1, 0, '{}')`, stopped)
	s.work()
	s.db.Exec(t, `DELETE FROM weir.levels WHERE level = 0`)
	s.db.Exec(t, `UPDATE weir.accruals SET reached = $1, stale_from = $1, next_at = $1`, stopped)
	return s
}

// asks checks what weir status makes of held levels after their meter has been missing for so long: fail, note or "".
func (s *subscribed) asks(missing time.Duration, want string) {
	s.t.Helper()
	s.db.Exec(s.t, `UPDATE weir.meters SET missing_since = now() - $1::interval WHERE missing_since IS NOT NULL`, missing)
	var status struct {
		Needs []struct {
			Code  string
			Fails bool `json:"fails_doctor"`
		}
	}
	s.run("status", "--json").json(&status)
	got := ""
	for _, p := range status.Needs {
		if p.Code == heldCode && p.Fails {
			got = "fail"
		} else if p.Code == heldCode {
			got = "note"
		}
	}
	if got != want {
		s.t.Errorf("after %v: want %q, got %q in %+v", missing, want, got, status.Needs)
	}
}

func (s *subscribed) endLevels(meter string) {
	s.t.Helper()
	var preview struct{ Token string }
	s.run("usage", "end-levels", meter, "--json").json(&preview)
	s.run("usage", "end-levels", meter, "--yes", "--token", preview.Token, "--reason", "it is free").wants(exitOK, "have ended")
}

func TestLevelsOfARemovedMeterEnd(t *testing.T) {
	for name, rest := range map[string][]string{"beside another meter": {usersMeter}, "the only meter": nil} {
		t.Run(name, func(t *testing.T) {
			s := newStoring(t)
			s.run("usage", "end-levels", "storage").wants(exitFailed, "remove it from usage.meters")
			s.meters(rest...)
			s.work()
			s.asks(26*time.Hour, "fail")
			s.run("status").wants(exitOK, "storage: {aggregate: time_weighted", "weir usage end-levels storage")
			s.asks(0, "note")
			s.endLevels("storage")
			s.run("usage", "end-levels", "storage").wants(exitFailed, "ended already")

			s.meters(usersMeter)
			s.use(s.fullHour(6), "c", "storage", 500) // the application goes on recording
			s.work()
			s.asks(26*time.Hour, "")
			s.run("usage", "audit").wants(exitOK)
			s.invoiced("c[{300}]")
		})
	}
}

func TestLevelsResumeWithTheirMeter(t *testing.T) {
	s := newStoring(t)
	s.meters(strings.Replace(storageMeter, "storage", "storgae", 1), usersMeter)
	s.use(s.fullHour(8), "c", "storage", 0)
	s.work()
	s.has("300", `SELECT sum(total)::text FROM weir.windows`)
	s.asks(2*time.Hour, "note") // another schedule may have the meter

	s.meters(storageMeter, usersMeter)
	s.work()
	s.asks(26*time.Hour, "") // the mistyped meter has no levels
	s.run("usage", "audit").wants(exitOK)
	s.invoiced("c[{700}]")
}

func TestLevelsGoOnAfterATimeWithoutRelays(t *testing.T) {
	s := newStoring(t)
	s.use(s.fullHour(8), "c", "storage", 0)
	s.asks(26*time.Hour, "")
	s.work()
	s.invoiced("c[{700}]")
}

// The old level stays ended. One that was recorded since counts from the next full hour.
func TestEndedLevelsDontReturn(t *testing.T) {
	s := newStoring(t)
	s.meters(usersMeter)
	s.work()
	s.endLevels("storage")
	s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, key, value, at) VALUES ('cus_c', 'storage', 'new', 7, $1)`,
		s.zero.Add(s.fullHour(5)))
	s.work()
	s.meters(storageMeter, usersMeter)
	s.work()
	s.has("300", `SELECT sum(total)::text FROM weir.windows`)
	s.has("true", `SELECT (valid_from > now() - interval '1 minute')::text FROM weir.meters WHERE meter = 'storage' AND ended_at IS NULL`)
	s.has("1", `SELECT count(next_at)::text FROM weir.accruals`)

	// As if it had returned earlier.
	s.db.Exec(t, `UPDATE weir.meters SET valid_from = $1 WHERE meter = 'storage' AND ended_at IS NULL`, s.zero.Add(s.fullHour(6)))
	s.db.Exec(t, `UPDATE weir.accruals SET stale_from = $1, next_at = now()`, s.zero.Add(s.fullHour(6)))
	s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, key, value, at) VALUES ('cus_c', 'storage', 'new', 0, $1)`,
		s.zero.Add(s.fullHour(8)))
	s.work()
	s.run("usage", "audit").wants(exitOK)
	s.invoiced("c[{314}]")
}

// Each story bills 10 seats in a period, and has no row in the next one.
func TestSeatsStay(t *testing.T) {
	pgtest.Long(t)
	const unsaid, levels, samples = "", ", repeat: true", ", repeat: false"
	const removed, ended = "removed", "ended"
	for name, story := range map[string]struct {
		first string
		then  []string
		want  string
	}{
		"levels":                 {levels, []string{levels}, "c[{10}] c[{10}]"},
		"samples":                {samples, []string{samples}, "c[{10}] c[{0}]"},
		"levels lose their line": {levels, []string{unsaid}, "c[{10}] c[{10}]"},
		"stored as samples":      {samples, []string{unsaid}, "c[{10}] c[{0}]"},
		"levels become samples":  {levels, []string{samples, unsaid}, "c[{10}] c[{0}]"},
		"the meter returns":      {levels, []string{removed, levels}, "c[{10}] c[{10}]"},
		"it returns too late":    {levels, []string{removed, ended, levels}, "c[{10}] c[{0}]"},
	} {
		for aggregate, event := range map[string]string{"max": "seats", "last": "disk"} {
			t.Run(name+", "+aggregate, func(t *testing.T) {
				s := newSubscribed(t, sandbox.Readings{})
				seats := func(rule string) { s.meters(event+": {aggregate: "+aggregate+rule+"}", usersMeter) }
				seats(story.first)
				sub := s.subscribe(0, "c", "classic", event)
				s.use(time.Hour, "c", event, 10)
				s.workAt(2 * time.Hour)
				s.ask(recently, http.MethodPost, "/v1/subscriptions/"+sub.ID, "billing_cycle_anchor=now")
				for _, step := range story.then {
					switch step {
					case removed:
						s.meters(usersMeter)
						s.work()
						s.asks(26*time.Hour, "fail")
						s.asks(0, "note")
					case ended:
						s.endLevels(event)
					default:
						seats(step)
						s.work()
						s.asks(26*time.Hour, "")
					}
				}
				s.invoiced(story.want)
			})
		}
	}
}

func TestMetersThatCouldBillWronglyAreAskedAbout(t *testing.T) {
	pgtest.Long(t)
	const disk = "disk: {aggregate: last, repeat: true}"
	for name, story := range map[string]struct {
		stored, then string
		says         []string
	}{
		"a new maximum":    {"", "seats: {aggregate: max}", []string{"repeat: true", "repeat: false"}},
		"a new last value": {"", "disk: {aggregate: last}", []string{"repeat: true", "repeat: false"}},
		"once a sum":       {"seats: {}", "seats: {aggregate: max}", []string{"repeat: true", "repeat: false"}},
		"a lost aggregate": {"users: {aggregate: unique}", "users: {}", []string{"aggregate: unique", "aggregate: sum"}},
		"a lost unit": {"tokens: {aggregate: time_weighted, unit: 730h}", "tokens: {aggregate: time_weighted}",
			[]string{"unit: 730h", "unit: 1h"}},
		"a lost expiry": {"tokens: {aggregate: time_weighted, expire_after: 8h}", "tokens: {aggregate: time_weighted}",
			[]string{"expire_after: 8h", "expire_after: 0"}},
		"two last values": {disk, disk + ", more: {aggregate: last, repeat: true, event: disk}", []string{"value for the setting event"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSubscribed(t, sandbox.Readings{})
			s.meters(story.stored)
			s.run("run", "--once").wants(exitOK)
			s.meters(story.then)
			s.keepsItsMeters(story.says...)
			s.run("migrate", "up").wants(exitOK, story.says...)
		})
	}
}

// The original has since recorded the level's end, which the snapshot lacks. It is the same server by another name, and
// was started after the relay left.
func TestOldSnapshotAtAnotherAddressBillsNothing(t *testing.T) {
	s := newStoring(t)
	s.db.Exec(t, `UPDATE weir.home SET seen_at = now() - interval '3 days'`)
	s.env = override(s.env, []string{"WEIR_DATABASE_URL=" + strings.Replace(s.db.URL(), "127.0.0.1", "localhost", 1)})
	s.run("run", "--once").wants(exitFailed, "old snapshot", "weir adopt")
	s.run("doctor", "--offline").wants(exitFindings, "weir adopt")
	s.invoiced("c[{300}]")

	var found Home
	s.run("adopt", "--json").json(&found)
	s.run("adopt", found.History, "--reason", "the original is gone").wants(exitOK)
	s.db.Exec(t, `UPDATE weir.accruals SET next_at = NULL`) // the sandbox's clock has moved on
	s.run("run", "--once").wants(exitOK)
	s.has("2", `SELECT cardinality(addresses)::text FROM weir.home`)
}

// removedStorage is a time-weighted meter that no relay has.
func removedStorage(s *scene) map[string]string {
	s.db.Exec(s.t, `INSERT INTO weir.meters (meter, aggregate, mode, missing_since) VALUES ('storage', 'time_weighted', 'test', now())`)
	return nil
}
