package outbox_test

import (
	"encoding/json"
	"testing"

	"github.com/weir-relay/weir/outbox"
)

func TestEnvelope(t *testing.T) {
	if got, err := json.Marshal(outbox.Envelope{}); err != nil || string(got) != `{"weir_body_base64":""}` {
		t.Errorf("without a body: got %s, %v", got, err)
	}
	if got, err := json.Marshal(outbox.Envelope{Headers: map[string]string{"a": "\xff"}}); err == nil {
		t.Errorf("a header that isn't UTF-8 became %s", got)
	}
}
