package config

import (
	"fmt"
	"strings"
	"testing"
)

// A setting of release 0.1.0 that has another name is refused in a file, as a variable and with --set. If weir ignored
// it, a lane would lose its cutover, and bill what the old job has billed. The refusal shows the old name, and the
// new one.
func TestOldSettingsAreRefused(t *testing.T) {
	for path, newKey := range map[string]string{
		"policy.attempts":                                 "max_attempts",
		"policy.backoff_cap":                              "backoff_max",
		"replication.fuse":                                "max_retained_wal",
		"reconcile.reads_per_hour":                        "requests_per_hour",
		"reconcile.settle_delay":                          "grace",
		"lanes.stripe.stripe.calls":                       "concurrency",
		"lanes.stripe.stripe.stream_address":              "stream_url",
		"lanes.stripe.stripe.mapping.accepts":             "accepted_versions",
		"lanes.stripe.stripe.mapping.features.chat.since": "cutover",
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
				if strings.Contains(line, place) && strings.Contains(line, problem) {
					return
				}
			}
			t.Errorf("%s: want %q at %s, got %v", path, problem, place, err)
		}
		refused(Sources{File: file(key + ": 7")}, path, "write "+newKey)
		refused(Sources{File: file(""), Flags: []Flag{{"--set", path, "7"}}}, "--set: "+path, "write "+newKey)
		for _, name := range variables(path) {
			refused(Sources{File: file(""), Env: []string{name + "=7"}}, name, "_"+strings.ToUpper(newKey))
		}
	}
}

// weir init has written usage.merge_after, so its refusal says what to do.
func TestMergeAfterIsRefused(t *testing.T) {
	const remedy = "remove it"
	for _, s := range []Sources{
		{File: write(t, "usage: {merge_after: 36d}")},
		{File: write(t, ""), Env: []string{"WEIR_USAGE_MERGE_AFTER=2d"}},
		{File: write(t, ""), Flags: []Flag{{"--set", "usage.merge_after", "2d"}}},
	} {
		s.Types = types
		_, err := Load(s)
		if got := fmt.Sprint(err); !strings.Contains(got, "usage.merge_after") || !strings.Contains(got, remedy) {
			t.Errorf("got %v, want the setting's name and %q", err, remedy)
		}
	}
}

// An old name hides no other mistake, which would otherwise show only at the next try.
func TestOldNamesComeWithAllOtherRefusals(t *testing.T) {
	for _, take := range []bool{false, true} {
		file := write(t, "policy: {attempts: 3}\ndatabase: {pool_size: 0}")
		_, err := Load(Sources{Types: types, File: file, TakeOldNames: take})
		if got := fmt.Sprint(err); !strings.Contains(got, "max_attempts") || !strings.Contains(got, "pool_size") {
			t.Errorf("got %v", err)
		}
	}
}
