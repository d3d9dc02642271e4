package stripe

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/machine"
)

// Usage returns what Deliver sends.
func TestUsage(t *testing.T) {
	e := newExporter(t, "http://127.0.0.1:1", nil)
	item := machine.Item{Mode: "test", SubjectKind: "usage", MappingVersion: "1",
		Payload: json.RawMessage(`{"customer": "cus_1", "meter": "m", "value": "1.50", "timestamp": "2026-11-30T12:00:00.9+01:00"}`)}
	u, ok := connection.Of(e).Records.Usage(&item)
	if !ok || u.Customer != "cus_1" || u.Meter != "m" || u.Value.String() != "1.5" || !u.At.Equal(time.Date(2026, 11, 30, 11, 0, 0, 0, time.UTC)) || u.Cancels != nil {
		t.Errorf("got %+v, %v", u, ok)
	}
	other := item
	other.Mode = "live"
	if u, ok := connection.Of(e).Records.Usage(&other); ok {
		t.Errorf("of the other mode: %+v", u)
	}
	back := machine.Item{Mode: "test", SubjectKind: payload.Adjustment, Payload: json.RawMessage(`{"meter": "m", "cancel": "` + machine.Identifier([32]byte{7}) + `"}`)}
	if u, ok := connection.Of(e).Records.Usage(&back); !ok || u.Cancels == nil || *u.Cancels != [32]byte{7} {
		t.Errorf("a cancellation: %+v, %v", u, ok)
	}
	back.Payload = json.RawMessage(`{"meter": "m", "cancel": "somebody-elses", "received_at": 1}`)
	if u, ok := connection.Of(e).Records.Usage(&back); ok {
		t.Errorf("of somebody else's event: %+v", u)
	}
}
