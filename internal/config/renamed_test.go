package config

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestRenamedSettingsNameTheirSuccessors(t *testing.T) {
	page, err := os.ReadFile("../../docs/upgrading.md")
	rows := regexp.MustCompile("(?m)^\\| `(.+)` \\| `(.+)` \\|$").FindAllStringSubmatch(string(page), -1)
	if err != nil || len(rows) != len(renamed) {
		t.Fatalf("the page has %d of %d settings: %v", len(rows), len(renamed), err)
	}
	file := func(at string) string {
		return write(t, strings.ReplaceAll(at, ".", ": {")+": 1"+strings.Repeat("}", strings.Count(at, ".")))
	}
	for _, row := range rows {
		old, now := strings.ReplaceAll(row[1], "*", "stripe"), strings.ReplaceAll(row[2], "*", "stripe")
		says := func(s Sources, name string) {
			s.Types = types
			if _, err := Load(s); !strings.Contains(fmt.Sprint(err), "is now called "+name+":") {
				t.Errorf("%s: want %s, got %v", old, name, err)
			}
		}
		says(Sources{File: file(old)}, row[2])
		says(Sources{Flags: []Flag{{"--set", old, "1"}}}, row[2])
		for i, name := range variables(old) {
			says(Sources{Env: []string{name + "=1"}}, variables(now)[i])
		}
		if _, err := Load(Sources{Types: types, File: file(now)}); strings.Contains(fmt.Sprint(err), "unknown key") {
			t.Error(err)
		}
	}
}
