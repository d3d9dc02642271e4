package config

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/provider"
)

// lookUp ends the refusal of a name if weir can't tell which one was meant.
const lookUp = ". Run weir config reference for all settings"

// refuseUnknown reports the variables and flags that match no setting, and adds to the refusal of a key where it belongs.
func (o *overlay) refuseUnknown() {
	for name := range sorted.Map(o.env) {
		if o.refuseOldName(Origin{"env", name}, o.oldSettingOf(name)) {
			continue
		}
		o.refuse(Origin{"env", shownVariable(name)}, "", "unknown variable"+o.variableHint(name))
	}
	paths := o.paths()
	for path, refusal := range sorted.Map(o.unknown) {
		if o.refuseOldName(refusal.Origin, path) {
			o.errs = slices.DeleteFunc(o.errs, func(err error) bool { return err == refusal })
		} else if meant := deeper(path, paths); meant != "" {
			refusal.Path = path
			refusal.Problem = "unknown key; did you mean " + meant + "?"
		}
	}
	for _, f := range o.flags {
		if slices.Contains(paths, f.Path) || o.refuseOldName(Origin{"flag", f.Name}, f.Path) {
			continue
		}
		hint := cmp.Or(setting.DidYouMean(f.Path, paths), lookUp)
		if meant := deeper(f.Path, paths); meant != "" {
			hint = "; did you mean " + meant + "?"
		}
		o.refuse(Origin{"flag", f.Name}, shownSetting(f.Path, paths), "unknown setting"+hint)
	}
}

func (o *overlay) paths() (paths []string) {
	for _, l := range o.settings {
		paths = append(paths, l.path)
	}
	return paths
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
	if OwnWords(path) {
		return path
	}
	if !slices.Contains(known, keys[0]) {
		return setting.ShownName(path, paths)
	}
	for i, key := range keys {
		if setting.ShownName(key, known) != key && !OwnWords(key) {
			rest := setting.Shown(strings.Join(keys[i:], "."), nil)
			return strings.Join(append(keys[:i], rest), ".")
		}
	}
	return path
}
