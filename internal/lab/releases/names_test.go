package releases

import (
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func exportAPI(t *testing.T, apidiff string, b build) (file string) {
	file = filepath.Join(t.TempDir(), "api")
	b.withGo(t, apidiff, "-m", "-w", file, module)
	return file
}

var (
	incompatible = regexp.MustCompile(`(?m)^- (?:\./|package ` + module + `/)(\S+): (.*)$`)
	changed      = regexp.MustCompile(`^changed from (.*) to (.*)$`)
	qualifier    = regexp.MustCompile(module + `[\w/]*\.`)
)

// apiBreaks returns the Go names that apidiff calls incompatible. It takes an alias of a type in another package for a
// changed type, so changes of nothing but the package don't count.
func apiBreaks(t *testing.T, apidiff, old, now string) (names []string) {
	report := execute(t, "", apidiff, "-m", "-incompatible", old, now)
	t.Log(report)
	found := incompatible.FindAllStringSubmatch(report, -1)
	if len(found) != strings.Count(report, "\n") {
		t.Fatal("some lines of apidiff's report have an unknown form")
	}
	for _, m := range found {
		if types := changed.FindStringSubmatch(qualifier.ReplaceAllString(m[2], "")); types == nil || types[1] != types[2] {
			names = append(names, strings.NewReplacer("(*", "", ")", "").Replace(m[1]))
		}
	}
	return names
}

var (
	flagLine    = regexp.MustCompile(`(?m)^ +(?:-\w, )?(--[\w-]+)`)
	commandLine = regexp.MustCompile(`(?m)^(\w[\w-]*)\t`)
)

// flags returns a command and those below it, alone and with each flag in their help.
func flags(t *testing.T, b build, command ...string) (lines []string) {
	path := strings.Join(command, " ")
	_, usage, _ := strings.Cut(b.run(t, nil, append(command, "--help")...).stdout, "\nUsage:")
	lines = []string{path}
	for _, m := range flagLine.FindAllStringSubmatch(usage, -1) {
		lines = append(lines, path+" "+m[1])
	}
	for _, m := range commandLine.FindAllStringSubmatch(b.run(t, nil, slices.Concat([]string{"__complete"}, command, []string{""})...).stdout, -1) {
		if m[1] != "help" {
			lines = append(lines, flags(t, b, append(slices.Clip(command), m[1])...)...)
		}
	}
	return lines
}

// flagBreaks returns the commands and flags of old that now doesn't know. A flag may be hidden.
func flagBreaks(t *testing.T, old, now build) []string {
	known := func(line string) bool {
		return strings.Contains(line, "--") && !strings.Contains(now.run(t, nil, strings.Fields(line+" 1 --help")...).stderr, "unknown flag")
	}
	had := flags(t, old)
	if !slices.Contains(had, "slot drop --yes") || known("gc --nonsense") {
		t.Fatalf("the check can't tell flags: %q", had)
	}
	return slices.DeleteFunc(missing(had, flags(t, now)), known)
}

var (
	settingRow  = regexp.MustCompile("(?m)^\\| `([\\w.<>]+)` \\| (?:`(WEIR_[\\w<>]+)`)?")
	placeholder = regexp.MustCompile(`<\w+>`)
)

// settings returns the paths and variables in weir config reference.
func settings(t *testing.T, b build) (names []string) {
	for _, m := range settingRow.FindAllStringSubmatch(b.run(t, nil, "config", "reference").stdout, -1) {
		names = append(names, placeholder.ReplaceAllString(m[1], "stripe"), placeholder.ReplaceAllString(m[2], "STRIPE"))
	}
	return names
}

// settingBreaks returns the settings and variables of old that are missing from now's reference, and that now refuses with
// any of a few values.
func settingBreaks(t *testing.T, old, now build) []string {
	file := write(t, "weir.yaml", "lanes: {stripe: {stripe: {mapping: {version: v, features: {stripe: {meter: m}}}}}}")
	known := func(name string) bool {
		return slices.ContainsFunc([]string{"1", "1m", "1GiB", "http://127.0.0.1:1", "2026-01-01T00:00:00Z"}, func(value string) bool {
			if strings.HasPrefix(name, "WEIR_") {
				return now.run(t, []string{name + "=" + value}, "config", "show", "--config", file).code == 0
			}
			return now.run(t, nil, "config", "show", "--config", file, "--set", name+"="+value).code == 0
		})
	}
	had := settings(t, old)
	if !slices.Contains(had, "WEIR_POLICY_LEASE") || known("policy.nonsense") || known("WEIR_NONSENSE") {
		t.Fatalf("the check can't tell settings: %q", had)
	}
	return slices.DeleteFunc(missing(had, settings(t, now)), known)
}

// tagBreaks returns the names in old's JSON tags that stand in no string of now's source. This is coarser than comparing
// outputs, but includes those that work doesn't produce.
func tagBreaks(t *testing.T, old, now build) []string {
	find := func(b build, pattern *regexp.Regexp) (names []string) {
		must(t, filepath.WalkDir(b.source, func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				for _, m := range pattern.FindAllStringSubmatch(read(t, path), -1) {
					names = append(names, m[1])
				}
			}
			return err
		}))
		return names
	}
	return missing(find(old, regexp.MustCompile(`json:"(\w[\w ]*)`)), find(now, regexp.MustCompile(`"(\w[\w ]*)[",]`)))
}
