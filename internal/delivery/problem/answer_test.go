package problem

import (
	"encoding/json"
	"slices"
	"testing"
)

var (
	bill    = &Answer{Verb: "bill", Command: "test settle"}
	dismiss = &Answer{Verb: "dismiss", Command: "test settle --dismiss"}
	waiting = Declare(Kind{Code: "test.*", Severity: Ticket, Answers: []*Answer{bill, dismiss}})
)

// The console finds the answers of a case that a relay has stored.
func TestDecisionsKeepTheirAnswers(t *testing.T) {
	c := waiting.Named("old").New("decide", "rows wait")
	c.Offer(Decision{Args: Args{"tenant": "a"}})
	c.Offer(Decision{Args: Args{"tenant": "b"}}, dismiss)
	text, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	var stored Case
	if err := json.Unmarshal(text, &stored); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, d := range stored.Decisions {
		for _, key := range d.Answers {
			a := AnswerOf(key)
			got = append(got, d.Args["tenant"]+": "+a.Verb+", "+a.Action())
		}
	}
	if want := []string{"a: bill, test settle", "a: dismiss, test settle", "b: dismiss, test settle"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
