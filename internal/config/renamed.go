package config

import (
	"path"
	"slices"
	"strings"
)

// renamed has the paths of earlier releases, and what their last key is called now.
var renamed = map[string]string{
	"policy.attempts":                         "max_attempts",
	"policy.backoff_cap":                      "backoff_max",
	"replication.fuse":                        "max_retained_wal",
	"reconcile.reads_per_hour":                "requests_per_hour",
	"reconcile.settle_delay":                  "grace",
	"lanes.*.stripe.calls":                    "concurrency",
	"lanes.*.stripe.stream_address":           "stream_url",
	"lanes.*.stripe.mapping.accepts":          "accepted_versions",
	"lanes.*.stripe.mapping.features.*.since": "cutover",
}

func lastKey(at string) string { return at[strings.LastIndex(at, ".")+1:] }

func renaming(old, now string) string {
	return old + " is now called " + now + ": rename it, as docs/upgrading.md says"
}

// renamedPath returns the problem of a path that an earlier release had, or "". It quotes nothing of the input.
func renamedPath(at string) string {
	for old, now := range renamed {
		if is, err := path.Match(old, at); is && err == nil {
			return renaming(old, strings.TrimSuffix(old, lastKey(old))+now)
		}
	}
	return ""
}

// renamedVariable is renamedPath for a variable.
func renamedVariable(name string, known []string) string {
	for old, now := range renamed {
		stem, is := strings.CutSuffix(name, strings.ToUpper(lastKey(old)))
		if now = stem + strings.ToUpper(now); is && slices.Contains(known, now) {
			return renaming(name, now)
		}
	}
	return ""
}
