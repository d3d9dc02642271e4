package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// typed splits the key of a setting that belongs to a type of lane.
	typed = regexp.MustCompile(`^lanes\.<lane>\.(\w+)\.(.+)$`)

	// fileOnly matches the keys that the page says have no variable.
	fileOnly = regexp.MustCompile(`\.(meters|mapping|consumers)\.|^subscriptions\.`)
)

// Page lists the settings for docs/configuration.md. It leaves out what that page gives as a rule: the variables, and
// the meaning of a secret's file. A setting that means the same in several types of lane stands once.
func Page(t *testing.T, rows []Row) string {
	const shared = "Several types of lane"
	order := []string{"General", code("lanes.<lane>"), shared}
	tables := map[string]string{}
	add := func(section, key, value, meaning string) {
		if !slices.Contains(order, section) {
			order = append(order, section)
		}
		tables[section] += fmt.Sprintf("| %s | %s | %s |\n", key, value, meaning)
	}
	has := func(path string) bool { return slices.ContainsFunc(rows, func(r Row) bool { return r.Path == path }) }
	for _, r := range rows {
		if want := variableByRule(r.Path); r.Variable != want {
			t.Errorf("%s has the variable %q, and the rule in docs/configuration.md gives %q", r.Path, r.Variable, want)
		}
		if secret, isFile := strings.CutSuffix(r.Path, fileSuffix); isFile && has(secret) {
			continue
		}
		section, key := place(r.Path)
		value := code(r.Default)
		if same := alike(rows, r); r.Variable != "" && len(same) > 1 {
			if same[0] != r {
				continue
			}
			section, value = shared, defaultsByType(same)
		}
		name := code(key)
		if has(r.Path + fileSuffix) {
			name += ", " + code(key+fileSuffix)
		}
		add(section, name, value, r.Meaning)
	}
	var b strings.Builder
	for _, section := range order {
		fmt.Fprintf(&b, "\n### %s\n\n| key | default | meaning |\n| --- | --- | --- |\n%s", section, tables[section])
	}
	return b.String()
}

// place returns the heading of a setting's table, and its key there.
func place(path string) (section, key string) {
	if m := typed.FindStringSubmatch(path); m != nil {
		return code("lanes.<lane>." + m[1]), m[2]
	}
	for _, section := range []string{"lanes.<lane>", "usage.meters.<meter>", "http.console"} {
		if key, ok := strings.CutPrefix(path, section+"."); ok {
			return code(section), key
		}
	}
	return "General", path
}

func variableByRule(path string) string {
	if fileOnly.MatchString(path) {
		return ""
	}
	return variable(strings.Split(typed.ReplaceAllString(path, "lanes.<lane>.$2"), ".")...)
}

// alike returns the settings of all types of lane that have the name and the meaning of r.
func alike(rows []Row, r Row) []Row {
	return slices.DeleteFunc(slices.Clone(rows), func(other Row) bool {
		return other.Variable != r.Variable || other.Meaning != r.Meaning
	})
}

// defaultsByType names the types that have a setting, grouped by their default.
func defaultsByType(same []Row) string {
	var values []string
	types := map[string][]string{}
	for _, r := range same {
		if types[r.Default] == nil {
			values = append(values, r.Default)
		}
		types[r.Default] = append(types[r.Default], typed.FindStringSubmatch(r.Path)[1])
	}
	for i, value := range values {
		shown := "none"
		if value != "" {
			shown = code(value)
		}
		values[i] = strings.Join(types[value], ", ") + ": " + shown
	}
	return strings.Join(values, "; ")
}
