package problem

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

// An upgrade finds the problems that an earlier release has stored.
func TestJSONOfEarlierReleases(t *testing.T) {
	for stored, want := range map[string]Case{
		`{"kind": "usage", "level": "bad", "text": "wrong"}`:                       {Code: "usage", Severity: Ticket, Text: "wrong"},
		`{"code": "a.b", "level": "", "fails_doctor": false}`:                      {Code: "a.b", Severity: Note},
		`{"code": "a.b", "level": "warn", "fails_doctor": false}`:                  {Code: "a.b", Severity: Warning},
		`{"code": "a.b", "level": "bad", "fails_doctor": false}`:                   {Code: "a.b", Severity: Warning},
		`{"code": "a.b", "level": "warn", "unbilled": true, "fails_doctor": true}`: {Code: "a.b", Severity: Ticket, Unbilled: true},
		`{"code": "a.b", "level": "bad", "urgent": true, "fails_doctor": true}`:    {Code: "a.b", Severity: Page},
	} {
		var got Case
		if err := json.Unmarshal([]byte(stored), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v", stored, got, err)
		}
	}
}

// Scripts go by the fields that follow from the severity.
func TestJSON(t *testing.T) {
	for end, c := range map[string]Case{
		`"level":"","fails_doctor":false}`:                 {Severity: Note},
		`"level":"warn","fails_doctor":false}`:             {Severity: Warning},
		`"level":"warn","fails_doctor":true}`:              {Severity: Ticket, Unbilled: true},
		`"level":"bad","fails_doctor":true}`:               {Severity: Ticket},
		`"level":"bad","urgent":true,"fails_doctor":true}`: {Severity: Page},
	} {
		c.Code = "a.b"
		text, err := json.Marshal(c)
		if err != nil || !strings.HasSuffix(string(text), end) || !strings.Contains(string(text), `"severity":"`+string(c.Severity)) {
			t.Errorf("got %s, %v", text, err)
		}
		var back Case
		if err := json.Unmarshal(text, &back); err != nil || !reflect.DeepEqual(back, c) {
			t.Errorf("%s opens as %+v, %v", text, back, err)
		}
	}
}

func TestUndeclaredCodeRaisesAnAlert(t *testing.T) {
	if c := Lookup("usage.silnet").New("", "it is wrong"); !c.Fails() || c.Code != "usage.silnet" {
		t.Errorf("got %+v, want a ticket under its own code", c)
	}
}
