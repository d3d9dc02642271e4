package kafka

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// An item whose topic is forbidden waits with its attempts, and so does its key. The lane names the topic, and goes on.
func TestLaneWithAForbiddenTopic(t *testing.T) {
	pgtest.Long(t)
	_, e := selecting(t)
	l := startLanes(t, map[string]*Exporter{"events": e})
	l.db.Exec(t, `
		INSERT INTO weir.outbox (exporter, tenant_key, subject_kind, subject_ref, mode, mapping_version, source, order_key, payload)
		SELECT 'events', 't', kind, '1', 'live', '1', 'test', key, '{}'
		  FROM (VALUES ('b', 'other'), ('read', 'k'), ('a', 'k')) item (kind, key)`)
	pgtest.Eventually(t, time.Minute, func() bool { return l.relay.Status().Lanes[0].Isolated > 0 })
	lane := l.relay.Status().Lanes[0]
	if lane.Paused != "" || !strings.Contains(lane.Longest[0].Detail, "to.read") {
		t.Errorf("the lane is paused for %q, and lists %+v", lane.Paused, lane.Longest)
	}
	l.await(t, `SELECT array_agg(state::text || attempts ORDER BY id) = '{accepted1,pending0,pending0}' FROM weir.deliveries`)
}

func TestWaitForATopicGrows(t *testing.T) {
	_, e := selecting(t)
	for _, item := range ofKinds("old", "hidden", "read") {
		item.ClaimedAt = item.InsertedAt.Add(time.Minute)
		if o := deliver(t, e, item)[0]; o.After != topicWait {
			t.Errorf("%s: after a minute it waits for %v", item.SubjectKind, o.After)
		}
	}
}
