package config

import (
	"strings"
	"testing"
)

func TestRetentionOfMessages(t *testing.T) {
	const metered = "\nusage: {meters: {m: {lane: a}}}"
	for _, tt := range []struct {
		lane, more, refusal string
		forgets, warns      bool
	}{
		{lane: ""},
		{lane: "keep: 7d", warns: true},
		{lane: "remove: accepted, keep: 1d"}, // as earlier releases have read it
		{lane: "remove: accepted, keep: 7d, forget_identities: true", forgets: true},
		{lane: "remove: accepted, keep: 10m", forgets: true},
		{lane: "remove: accepted, keep: 10m, forget_identities: false"},
		{lane: "remove: accepted, keep: 9m", refusal: "10m or more"},
		{lane: "remove: accepted, keep: 10m", more: metered, refusal: "24h or more"},
		{lane: "remove: accepted, forget_identities: true", more: metered, refusal: "billed twice"},
	} {
		c, err := load(t, "lanes: {a: {type: null, "+tt.lane+"}}"+tt.more)
		if (err != nil) != (tt.refusal != "") || err != nil && !strings.Contains(err.Error(), tt.refusal) {
			t.Errorf("%+v: got %v", tt, err)
		}
		if err != nil {
			continue
		}
		rule := c.Removals()[0]
		warns := strings.Contains(strings.Join(c.Warnings(), "\n"), "removes nothing")
		if rule.ForgetIdentities != tt.forgets || warns != tt.warns || rule.Accepted != strings.Contains(tt.lane, "accepted") {
			t.Errorf("%+v: got %+v, and the warnings %q", tt, rule, c.Warnings())
		}
	}
}
