package cli

import (
	"strings"
	"testing"
)

func TestUnreadableValueIsNoZero(t *testing.T) {
	s := withOutboxOnly(t)
	s.enqueueFor(recently, "tokens", "abc", "")
	s.enqueueFor(recently, "tokens", "5", "meter_unknown")
	for ids, want := range map[string]string{"1": "1 tokens unknown", "1 2": "2 tokens at least 5", "2": "1 tokens 5"} {
		preview := s.run(strings.Fields("requeue " + ids)...).wants(exitOK).stdout
		if strings.Count(strings.Join(strings.Fields(preview), " "), want) != 2 {
			t.Errorf("want %q in both tables of:\n%s", want, preview)
		}
	}
}
