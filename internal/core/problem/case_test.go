package problem

import (
	"encoding/json"
	"reflect"
	"testing"
)

// An upgrade finds the problems that an earlier release has stored.
func TestJSONOfEarlierReleases(t *testing.T) {
	var theirs Case
	err := json.Unmarshal([]byte(`{"kind": "usage", "level": "bad", "text": "wrong", "fix": "mend it"}`), &theirs)
	if err != nil || !reflect.DeepEqual(theirs, New("usage", Bad, "mend it", "wrong")) {
		t.Errorf("got %+v, %v", theirs, err)
	}
}

func TestJSON(t *testing.T) {
	text, err := json.Marshal(Case{Code: "subscription.held", Level: Warn, Unbilled: true, Text: "held", Cause: "why", Fix: "how"})
	const want = `{"code":"subscription.held","level":"warn","unbilled":true,"text":"held","cause":"why","fix":"how","severity":"ticket","fails_doctor":true}`
	if err != nil || string(text) != want {
		t.Errorf("got %s, %v", text, err)
	}
}
