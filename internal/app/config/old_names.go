package config

import (
	"path"
	"slices"
	"strings"
)

// oldNames has the settings that 0.11.0 or 0.12.0 took, and the key that each has now. A * stands for a name.
var oldNames = map[string]string{
	"policy.attempts":                         "max_attempts",
	"policy.backoff_cap":                      "backoff_max",
	"replication.fuse":                        "max_retained_wal",
	"reconcile.reads_per_hour":                "requests_per_hour",
	"reconcile.settle_delay":                  "grace",
	"lanes.*.stripe.calls":                    "concurrency",
	"lanes.*.stripe.stream_address":           "stream_url",
	"lanes.*.stripe.mapping.accepts":          "accepted_versions",
	"lanes.*.stripe.mapping.features.*.since": "cutover",
	"usage.merge_after":                       "",
}

// OldNames returns the refusals that Sources.TakeOldNames has kept back.
func (c *Config) OldNames() []*Error { return c.oldNames }

// refuseOldName refuses a setting if it has an old name, and reports whether it has.
func (o *overlay) refuseOldName(from Origin, setting string) bool {
	for pattern, key := range oldNames {
		if matches, _ := path.Match(pattern, setting); !matches {
			continue
		}
		problem := "has another name now: write " + key
		switch {
		case key == "":
			problem = "no longer exists, since relays now pack old items automatically: remove it, " +
				"and any weekly REINDEX that you ran for it. If a meter has a short interval in its setting every, " +
				"check your disk space against docs/operate/sizing.md. If you want a daily comparison with the provider's " +
				"sums, raise reconcile.requests_per_hour"
		case from.Kind == "env":
			old := path.Ext(setting)[1:]
			problem = "has another name now: write " + strings.TrimSuffix(from.Place, strings.ToUpper(old)) + strings.ToUpper(key)
		}
		o.oldNames = append(o.oldNames, &Error{from, shownSetting(setting, o.paths()), problem})
		return true
	}
	return false
}

// oldSettingOf returns the setting with an old name that a variable stands for, or "".
func (o *overlay) oldSettingOf(name string) string {
	for pattern := range oldNames {
		for lane := range o.Lanes {
			if setting := strings.Replace(pattern, "*", lane, 1); slices.Contains(variables(setting), name) {
				return setting
			}
		}
	}
	return ""
}
