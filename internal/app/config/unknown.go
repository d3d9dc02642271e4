package config

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/core/provider"
)

// lookUp ends the refusal of a name if weir can't tell which one was meant.
const lookUp = ". Run weir config reference for all settings, or see CHANGELOG.md for the renamed ones"

// The setting that weir init wrote up to 0.12.0, and why it is refused.
const (
	mergeAfter = "usage.merge_after"
	nowPacked  = "no longer exists, since relays pack old items without a setting: "
)

// refuseUnknown reports the variables and flags that match no setting, and adds to the refusal of a key where it belongs.
func (o *overlay) refuseUnknown() {
	for name := range sorted.Map(o.env) {
		if name == variables(mergeAfter)[0] {
			o.refuse(Origin{"env", name}, mergeAfter, nowPacked+"unset this variable")
			continue
		}
		o.refuse(Origin{"env", shownVariable(name)}, "", "unknown variable"+o.variableHint(name))
	}
	var paths []string
	for _, l := range o.settings {
		paths = append(paths, l.path)
	}
	for path, refusal := range o.unknown {
		if path == mergeAfter {
			refusal.Path = path
			refusal.Problem = nowPacked + "delete this line"
		} else if meant := deeper(path, paths); meant != "" {
			refusal.Path = path
			refusal.Problem = "unknown key; did you mean " + meant + "?"
		}
	}
	for _, f := range o.flags {
		if slices.Contains(paths, f.Path) {
			continue
		}
		if f.Path == mergeAfter {
			o.refuse(Origin{"flag", f.Name}, f.Path, nowPacked+"leave this flag out")
			continue
		}
		hint := cmp.Or(setting.DidYouMean(f.Path, paths), lookUp)
		if meant := deeper(f.Path, paths); meant != "" {
			hint = "; did you mean " + meant + "?"
		}
		o.refuse(Origin{"flag", f.Name}, shownSetting(f.Path, paths), "unknown setting"+hint)
	}
}

func (o *overlay) variableHint(name string) string {
	lane := provider.Default.Type // only its variables have short names
	if _, exists := o.Lanes[lane]; !exists && strings.HasPrefix(name, variable(lane)+"_") {
		return ", since no lane is named " + lane + ": unset it"
	}
	return cmp.Or(setting.DidYouMean(name, append(o.known, fileVariable)), lookUp)
}

// deeper returns the settings that have a path's last key further down in its section, or "".
func deeper(path string, paths []string) string {
	dot := strings.LastIndex(path, ".")
	var found []string
	for _, p := range paths {
		if dot > 0 && strings.HasPrefix(p, path[:dot+1]) && strings.HasSuffix(p, path[dot:]) {
			found = append(found, p)
		}
	}
	return strings.Join(found, " or ")
}

// variableName matches how variables are spelt. A longer run of capitals and digits may be a key.
var variableName = regexp.MustCompile(`^WEIR(_[A-Z0-9]{0,19})+$`)

// shownVariable returns the name of a variable for a message.
func shownVariable(name string) string {
	if variableName.MatchString(name) {
		return name
	}
	return prefix + setting.ShownName(strings.TrimPrefix(name, prefix), nil)
}

// shownSetting returns the path of a flag for a message. Below a known section, each key is judged as in a file.
// Any other path is judged as a whole, since the dots may be those of a secret.
func shownSetting(path string, paths []string) string {
	var known []string
	for _, p := range paths {
		known = append(known, strings.Split(p, ".")...)
	}
	keys := strings.Split(path, ".")
	if !slices.Contains(known, keys[0]) {
		return setting.ShownName(path, paths)
	}
	for i, key := range keys {
		if setting.ShownName(key, known) != key {
			rest := setting.Shown(strings.Join(keys[i:], "."), nil)
			return strings.Join(append(keys[:i], rest), ".")
		}
	}
	return path
}
