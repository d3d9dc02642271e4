package health

import (
	"encoding/json"
	"testing"
)

// Relays of earlier releases share the stored problems, in both directions.
func TestJSONOfEarlierReleases(t *testing.T) {
	var theirs Problem
	err := json.Unmarshal([]byte(`{"kind": "usage", "level": "bad", "text": "wrong", "fix": "mend it"}`), &theirs)
	if err != nil || theirs != New("usage", Bad, "mend it", "wrong") {
		t.Errorf("got %+v, %v", theirs, err)
	}
	text, err := json.Marshal(Problem{Code: "subscription.held", Level: Warn, Unbilled: true, Text: "held", Cause: "why", Fix: "how"})
	if err != nil {
		t.Fatal(err)
	}
	var ours map[string]any
	if err := json.Unmarshal(text, &ours); err != nil {
		t.Fatal(err)
	}
	for field, want := range map[string]any{
		"kind": "subscription", "level": "warn", "fails_doctor": true, "text": "held", "fix": "how", "more": "why → how",
	} {
		if ours[field] != want {
			t.Errorf("%s is %v, want %v", field, ours[field], want)
		}
	}
}
