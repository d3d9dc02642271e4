package config

import (
	"fmt"
	"strings"
	"testing"
)

// A setting of release 0.1.0 that has another name is refused in a file, as a variable and with --set. If weir ignored
// it, a lane would lose its cutover, and bill what the old job has billed. The refusal shows the name, and where to look
// it up, instead of a guess.
func TestOldSettingsAreRefused(t *testing.T) {
	for _, path := range []string{
		"policy.attempts",
		"policy.backoff_cap",
		"replication.fuse",
		"reconcile.reads_per_hour",
		"reconcile.settle_delay",
		"lanes.stripe.stripe.calls",
		"lanes.stripe.stripe.stream_address",
		"lanes.stripe.stripe.mapping.accepts",
		"lanes.stripe.stripe.mapping.features.chat.since",
	} {
		dot := strings.LastIndex(path, ".")
		group, key := path[:dot+1], path[dot+1:]
		file := func(entry string) string {
			return write(t, strings.ReplaceAll(group, ".", ": {")+entry+strings.Repeat("}", strings.Count(path, ".")))
		}
		refused := func(s Sources, place, problem string) {
			s.Types = types
			_, err := Load(s)
			for line := range strings.Lines(fmt.Sprint(err)) {
				if strings.Contains(line, place) && strings.Contains(line, problem) && strings.Contains(line, "CHANGELOG.md") {
					return
				}
			}
			t.Errorf("%s: want an %s at %s, got %v", path, problem, place, err)
		}
		refused(Sources{File: file(key + ": 7")}, path, "unknown key")
		refused(Sources{File: file(""), Flags: []Flag{{"--set", path, "7"}}}, "--set: "+path, "unknown setting")
		for _, name := range variables(path) {
			refused(Sources{File: file(""), Env: []string{name + "=7"}}, name, "unknown variable")
		}
	}
}

// weir init has written usage.merge_after, so its refusal says what to do.
func TestMergeAfterIsRefused(t *testing.T) {
	for remedy, s := range map[string]Sources{
		"delete this line":    {File: write(t, "usage: {merge_after: 36d}")},
		"unset this variable": {File: write(t, ""), Env: []string{"WEIR_USAGE_MERGE_AFTER=2d"}},
		"leave this flag out": {File: write(t, ""), Flags: []Flag{{"--set", "usage.merge_after", "2d"}}},
	} {
		s.Types = types
		_, err := Load(s)
		if got := fmt.Sprint(err); !strings.Contains(got, "usage.merge_after") || !strings.Contains(got, remedy) {
			t.Errorf("got %v, want the setting's name and %q", err, remedy)
		}
	}
}
