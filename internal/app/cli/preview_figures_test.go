package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestUnreadableValueIsNoZero(t *testing.T) {
	s := withOutboxOnly(t)
	s.enqueueFor(recently, "tokens", "abc", "invalid_value")
	s.enqueueFor(recently, "tokens", "5", "meter_unknown")
	for ids, want := range map[string]string{"1": "1 tokens unknown", "1 2": "2 tokens at least 5", "2": "1 tokens 5"} {
		preview := s.run(strings.Fields("requeue " + ids)...).wants(exitOK).stdout
		if strings.Count(strings.Join(strings.Fields(preview), " "), want) != 2 {
			t.Errorf("want %q in both tables of:\n%s", want, preview)
		}
	}
}

func TestQueueCountsHeldItemsOnce(t *testing.T) {
	pgtest.Long(t)
	s, sub := withAWaitingItem(t)
	s.confirm("a dispute", "hold", "--tenant", "acme").wants(exitOK)
	s.enqueueFor(time.Hour, "tokens", "600", "")
	s.reset(sub)
	s.run("run", "--once")
	queue := s.run("queue").stdout
	if !strings.Contains(queue, "to act: 2 items.") || !strings.Contains(queue, "on hold have missed their invoice") {
		t.Errorf("got:\n%s", queue)
	}
}
