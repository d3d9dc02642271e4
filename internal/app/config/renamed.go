package config

import (
	"path"
	"slices"
	"strings"
)

// renamed has the deprecated paths of release 77ac999, and the last key of the setting that each one sets.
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

func withLastKey(at, key string) string { return strings.TrimSuffix(at, lastKey(at)) + key }

// currentPath returns the path of the setting that a deprecated path sets. Other paths stay as they are.
func currentPath(at string) string {
	for old, now := range renamed {
		if is, err := path.Match(old, at); is && err == nil {
			return withLastKey(at, now)
		}
	}
	return at
}

// currentKey is currentPath for a key of the group at, whose keys are known.
func currentKey(at, key string, known []string) string {
	if now := lastKey(currentPath(at + "." + key)); !strings.Contains(key, ".") && slices.Contains(known, now) {
		return now
	}
	return key
}

// deprecatedVariables returns the variables of the deprecated path of a setting, if it has one.
func deprecatedVariables(at string) []string {
	for old, now := range renamed {
		if now != lastKey(at) {
			continue
		}
		if was := withLastKey(at, lastKey(old)); was != at && currentPath(was) == at {
			return variables(was)
		}
	}
	return nil
}
