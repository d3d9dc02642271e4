package count

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/machine"
)

// A time that would bill inherited usage twice, or the clone's own never, is refused. So is the original.
func TestCloneIsCheckedAgainstItsOriginal(t *testing.T) {
	f := newFleet(t, "a", "b")
	row := func(db, at string) string {
		return db + ` INSERT INTO weir.usage (tenant_key, meter, at, inserted_at) VALUES ('t', 'sum', '2026-03-01Z', '2026-03-01T` + at + `Z')`
	}
	plan := func(label, at, want string) {
		t.Helper()
		copied, err := time.Parse(time.RFC3339, "2026-03-01T"+at+":00Z")
		f.must(err)
		_, err = (&databases.Rename{Database: f.get(label), All: f.all, CopiedAt: copied}).Plan(t.Context())
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s at %s: want %q, got %v", label, at, want, err)
		}
	}
	const replica = " SET LOCAL session_replication_role = replica;"
	f.play(row("a", "09:00"), row("a", "10:00"), "alone a", "copy a b", row("a", "11:00"), row("b", "13:00"),
		"a"+replica+"DELETE FROM weir.usage WHERE inserted_at = '2026-03-01T09:00Z'")
	const fits = "Give a time after 2026-03-01T10:00:00Z, and no later than 2026-03-01T13:00:00Z"
	plan("b", "08:00", "both databases would bill them. "+fits)
	plan("b", "10:00", "both databases would bill them. "+fits)
	plan("b", "13:00", "")
	plan("b", "13:01", "neither database would bill them. "+fits)

	f.play(`b INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'own', 'test', '1', '{}')`,
		"b"+replica+"UPDATE weir.outbox SET inserted_at = '2026-03-01T12:00Z' WHERE subject_ref = 'own'")
	plan("b", "12:30", "no later than 2026-03-01T12:00:00Z")

	f.play("a DELETE FROM weir.home", "b DELETE FROM weir.home; INSERT INTO weir.home (history) VALUES ('1/00000001/1')")
	plan("a", "10:30", "this database is the original")
	f.play("b UPDATE weir.home SET adopted_as = 'template', history = " + machine.HistorySQL)
	plan("a", "10:30", "this database is the original")
	plan("b", "10:30", "")
}
