package weirtest

import (
	"encoding/json"

	"github.com/weir-relay/weir/internal/app/rehearsal"
)

// Message is an item for a webhook or a broker. Its fields are those of outbox.Item.
type Message struct {
	Lane        string
	TenantKey   string
	SubjectKind string
	SubjectRef  string
	OrderKey    string
	Source      string
	Payload     json.RawMessage
}

// Enqueued returns the committed messages of a lane in the order in which they were enqueued, also those from the
// application's own outbox tables. The test fails if the configuration lacks the lane, or if the lane is a billing
// provider's.
func (d *Database) Enqueued(lane string) []Message {
	d.t.Helper()
	c := d.db.Settings
	if known := rehearsal.LaneNames(c, d.lanesOfOthers()); rehearsal.LacksLane(c, known, lane) {
		d.t.Errorf("weirtest: the settings have no lane %q: use one of %q, or call SentElsewhere if your own relay sends it", lane, known)
	}
	if c.Bills(lane) {
		d.t.Errorf("weirtest: the lane %s sends usage to %s, and no messages: use AssertBilled", lane, c.Provider(lane))
	}
	var messages []Message
	for _, m := range d.check().Messages {
		if m.Lane == lane {
			messages = append(messages, Message(m))
		}
	}
	return messages
}

// AssertEnqueued fails the test unless a lane has a message with a subject_ref. It returns the first such message, for
// a check of its payload, or else the zero Message.
func (d *Database) AssertEnqueued(lane, subjectRef string) Message {
	d.t.Helper()
	var others []string
	for _, m := range d.Enqueued(lane) {
		if m.SubjectRef == subjectRef {
			return m
		}
		others = append(others, m.SubjectRef)
	}
	const most = 10
	d.t.Errorf("weirtest: the lane %s has no message %q. It has %d: %q", lane, subjectRef, len(others), others[:min(len(others), most)])
	return Message{}
}

// SentElsewhere names lanes that the configuration lacks, since another relay sends them, such as one that the
// application embeds. Their messages then don't fail the test.
func (d *Database) SentElsewhere(lanes ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.otherLanes = append(d.otherLanes, lanes...)
}

func (d *Database) lanesOfOthers() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.otherLanes
}
