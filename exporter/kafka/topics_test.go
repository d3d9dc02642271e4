package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// selecting returns a lane whose kinds a and b have topics. That of missing doesn't exist, that of read may only be read, and
// that of hidden is for others.
func selecting(t *testing.T) (*fake, *Exporter) {
	allow := func(name string, o kmsg.ACLOperation) kfake.ACL {
		return kfake.ACL{Resource: kmsg.ACLResourceTypeTopic, Name: name, Pattern: kmsg.ACLResourcePatternTypeLiteral, Operation: o, Allow: true}
	}
	const write = kmsg.ACLOperationWrite
	c := newFake(t, kfake.SeedTopics(1, "to.a", "to.b", "to.read", "to.hidden"), kfake.EnableACLs(),
		kfake.User("PLAIN", "lane", secret, allow("to.a", write), allow("to.b", write), allow("to.missing", write), allow("to.read", kmsg.ACLOperationRead)))
	s := c.settings()
	c.contents = follow(t, kgo.SeedBrokers(c.ListenAddrs()...), kgo.SASL(s.mechanism()), kgo.ConsumeTopics("to.a", "to.b"))
	s = c.settings()
	s.User, s.Topic, s.Kinds = "lane", "to.{kind}", []string{"a", "b", "missing", "read", "hidden"}
	return c, connect(t, s)
}

// ofKinds returns an item of each kind. name makes them differ from others.
func ofKinds(name string, kinds ...string) []machine.Item {
	items := make([]machine.Item, len(kinds))
	for i, kind := range kinds {
		items[i] = newItem(fmt.Sprintf(`{%q: %d}`, name, i))
		items[i].ID, items[i].SubjectKind = int64(i+1), kind
	}
	return items
}

// An item whose topic can't be used waits, and doesn't count against the lane.
func TestTopicForEachItem(t *testing.T) {
	c, e := selecting(t)
	items := ofKinds("first", "a", "missing", "read", "hidden", "unlisted", "b")
	codes := []string{"", "unknown_topic_or_partition", "topic_authorization_failed", "topic_authorization_failed", "kind_not_listed", ""}
	for n, held := range []exporter.Kind{exporter.Quarantined, exporter.Uncertain} {
		for i, o := range deliver(t, e, items...) {
			kind := items[i].SubjectKind
			right := o.Code == codes[i]
			switch kind {
			case "a", "b":
				c.arrived(t, items[i], n+1)
				right = right && c.read(items[i].Identifier())[n].Topic == "to."+kind
			case "unlisted":
				right = right && o.Kind == held && o.Health == exporter.NotCalled
			default:
				right = right && waits(o) && strings.Contains(o.Detail, "to."+kind)
			}
			if !right {
				t.Errorf("attempt %d, %s: got %+v", n+1, kind, o)
			}
			items[i].FirstAttempt = false
		}
	}
	if err := c.CreateTopic("to.missing", 1, nil); err != nil {
		t.Fatal(err)
	}
	if o := deliver(t, e, items[1])[0]; o.Kind != exporter.Accepted {
		t.Errorf("with the topic: got %+v", o)
	}
}

// A run stops at an item that waits, or that its topic refuses after it has left, although the next topic would take the rest.
func TestRunAcrossTopics(t *testing.T) {
	c, e := selecting(t)
	run := func(name string, kinds ...string) ([]machine.Item, []exporter.Outcome) {
		items := ofKinds(name, kinds...)
		for i := range items {
			items[i].Follows = int64(i)
		}
		return items, deliver(t, e, items...)
	}
	held, got := run("held", "a", "b", "a", "missing", "b")
	if got[2].Kind != exporter.Accepted || !waits(got[3]) || got[4] != exporter.Behind() {
		t.Errorf("got %+v", got)
	}
	c.ControlKey(int16(kmsg.Produce), func(r kmsg.Request) (kmsg.Response, error, bool) {
		request := r.(*kmsg.ProduceRequest)
		response := request.ResponseKind().(*kmsg.ProduceResponse)
		response.Topics = []kmsg.ProduceResponseTopic{{
			Topic: request.Topics[0].Topic, TopicID: request.Topics[0].TopicID,
			Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: kerr.TopicAuthorizationFailed.Code}},
		}}
		return response, nil, true
	})
	refused, got := run("refused", "a", "b")
	if o := got[0]; o.Kind != exporter.Retry || o.Cost != machine.Unsent || o.Health != exporter.Busy || got[1] != exporter.Behind() {
		t.Errorf("got %+v, want a retry that doesn't pause the lane, and nothing behind it", got)
	}
	marker, _ := run("marker", "b")
	c.arrived(t, marker[0], 1)
	c.arrived(t, held[4], 0)
	c.arrived(t, refused[1], 0)
}
