package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// switched is a database whose standby has just been promoted.
type switched struct {
	*cli
	db *pgtest.DB
}

// afterSwitchover gives each lane a webhook and two items in doubt. The map has each lane's further settings.
func afterSwitchover(t *testing.T, lanes map[string]string) switched {
	t.Helper()
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(receiver.Close)
	c, db := onDatabase(t)
	settings := "lanes:\n"
	for name, more := range lanes {
		settings += fmt.Sprintf("  %s: {type: webhook, webhook: {url: %q, networks: [127.0.0.1/32]}, %s}\n",
			name, receiver.URL, more)
	}
	configure(t, c, settings)
	c.run("run", "--once").wants(exitOK)
	db.Exec(t, `
UPDATE weir.home SET adopted_as = 'failover', gaps = tstzmultirange(tstzrange(now() - interval '1 minute', now()))`)
	s := switched{cli: c, db: db}
	for name := range lanes {
		s.enqueue(name, 1, 2)
	}
	c.run("run", "--once").wants(exitOK)
	return s
}

func (s switched) enqueue(lane string, first, last int) {
	s.t.Helper()
	s.db.Exec(s.t, `
INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref, payload)
SELECT $1, 'live', '1', 'acme', 'order', $1::text || '-' || n, '{}' FROM generate_series($2::int, $3::int) n`,
		lane, first, last)
}

// pass makes the failover and the items older by an interval.
func (s switched) pass(interval string) {
	s.t.Helper()
	s.db.Exec(s.t, strings.ReplaceAll(`SET LOCAL session_replication_role = replica;
UPDATE weir.home SET since = since - $, gaps = tstzmultirange(tstzrange(lower(gaps) - $, upper(gaps) - $));
UPDATE weir.outbox SET inserted_at = inserted_at - $;
UPDATE weir.deliveries SET first_attempt_at = first_attempt_at - $, accepted_at = accepted_at - $`,
		"$", "interval '"+interval+"'"))
}

// aboutFailover returns what weir doctor says about a failover, and fails unless doctor ends with code.
func (s switched) aboutFailover(code int) []doctor.Finding {
	s.t.Helper()
	var all []doctor.Finding
	s.run("doctor", "--offline", "--json").wants(code).json(&all)
	return slices.DeleteFunc(all, func(f doctor.Finding) bool { return !strings.HasPrefix(f.Code, "doubt.") })
}

func (s switched) inDoubt(lane string) int {
	s.t.Helper()
	return strings.Count(s.run("list", "--in-doubt", "--lane", lane, "--json").wants(exitOK).stdout, `"`+lane+"-")
}

func (s switched) dropSlot() string { return "SELECT pg_drop_replication_slot('" + s.db.Name() + "')" }

// For lanes of messages a failover is one warning. It ends after three days, and retention then goes on.
func TestSwitchoverNeedsNobody(t *testing.T) {
	t.Parallel()
	s := afterSwitchover(t, map[string]string{"events": "remove: accepted, keep: 10m", "kept": "remove: never"})
	for _, interval := range []string{"0 hours", "71 hours"} {
		s.pass(interval)
		s.run("run", "--once").wants(exitOK)
		found := s.aboutFailover(exitOK)
		if len(found) != 1 || found[0].Level != doctor.Warn || s.inDoubt("events") != 2 {
			t.Fatalf("after %s, want one warning and 2 items in doubt: %+v", interval, found)
		}
		status := s.run("status").wants(exitOK, s.dropSlot(), "weir list --in-doubt")
		if strings.Contains(status.stdout, "sums") {
			t.Errorf("no lane has sums:\n%s", status.stdout)
		}
	}

	s.pass("2 hours")
	s.run("retention", "--json").wants(exitOK, `"due": 2`)
	s.run("retention", "--list").wants(exitOK, "Would remove 2 items")
	if found := s.aboutFailover(exitOK); len(found) > 0 {
		t.Errorf("the warning stays: %+v", found)
	}
	s.run("run", "--once").wants(exitOK)
	if removed, kept := s.inDoubt("events"), s.inDoubt("kept"); removed != 0 || kept != 2 {
		t.Errorf("lane events has %d items in doubt, and lane kept has %d: want 0 and 2", removed, kept)
	}
	s.run("recover", "--as", "confirmed").wants(exitOK, "Would confirm 2 items")
	s.pass("40 days")
	preview := s.run("gc", "--include-accepted").wants(exitOK, "Would remove 2 items")
	s.run("gc", "--include-accepted", "--yes", "--token", tokenIn(preview.stdout)).wants(exitOK, "Removed 2 items")
}

// A lane that bills needs a person for its items in doubt, however old they are. Its team has the leftover slot too.
func TestSwitchoverInLaneThatBills(t *testing.T) {
	t.Parallel()
	s := afterSwitchover(t, map[string]string{"usage": "bills: true, remove: accepted, keep: 1d"})
	const named = "lane usage has 2 items in doubt"
	s.run("doctor", "--offline").wants(exitFindings, named, s.dropSlot())
	polling := s.run("doctor", "--offline", "--set", "replication.enabled=false").wants(exitFindings, named)
	if strings.Contains(polling.stdout, s.dropSlot()) {
		t.Errorf("relays that poll leave no slot:\n%s", polling.stdout)
	}

	s.pass("41 days")
	forgetful := "lanes.usage.bills=false" // the database remembers it
	s.run("run", "--once", "--set", forgetful).wants(exitOK)
	s.run("gc", "--include-accepted", "--set", forgetful).wants(exitOK, "No item finished")
	s.run("doctor", "--offline", "--set", forgetful).wants(exitFindings, named)
}

// Nobody confirms messages in doubt, so they may be many. They must not use up the count of the other lanes.
func TestMessagesInDoubtHideNoUsage(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := afterSwitchover(t, map[string]string{"events": "remove: never", "usage": "bills: true"})
	s.enqueue("events", 3, lostcommits.Most+2)
	s.db.Exec(t, `SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries
   SET state = 'accepted', accepted_at = now(), provider_ref = 'duplicate?'
 WHERE state = 'pending'`)
	found := s.aboutFailover(exitFindings)
	if len(found) != 2 || !strings.Contains(fmt.Sprint(found), "lane usage has 2 items in doubt") {
		t.Errorf("want the items of lane usage, and the warning: %+v", found)
	}
}
