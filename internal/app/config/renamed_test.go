package config

import (
	"fmt"

	"slices"
	"strings"
	"testing"
)

// Each deprecated name sets its successor: in a file, as a variable and with --set.
func TestDeprecatedSettingsAreForwarded(t *testing.T) {
	values := map[string]string{"backoff_max": "7m", "grace": "7m", "max_retained_wal": "7GiB", "stream_url": "http://127.0.0.1:7", "cutover": "2026-01-01T00:00:00Z"}
	for path, successor := range renamed {
		old := strings.ReplaceAll(path, "*", "stripe")
		now := withLastKey(old, successor)
		value, ok := values[lastKey(now)]
		if !ok {
			value = "7"
		}
		file := func(entries string) string {
			return write(t, strings.ReplaceAll(withLastKey(old, ""), ".", ": {")+entries+strings.Repeat("}", strings.Count(old, ".")))
		}
		entry := fmt.Sprintf("%s: %q", lastKey(old), value)
		sources := []Sources{{File: file(entry)}, {File: file(""), Flags: []Flag{{"--set", old, value}}}}
		for _, name := range variables(old) {
			sources = append(sources, Sources{Env: []string{name + "=" + value}})
		}
		for _, s := range sources {
			s.Types = types
			c, err := Load(s)
			if strings.Contains(fmt.Sprint(err), "unknown") || !slices.ContainsFunc(c.Settings(), func(s Setting) bool { return s.Path == now && s.Value == value }) {
				t.Errorf("%+v doesn't set %s to %s: %v", s, now, value, err)
			}
		}
		both := Sources{Types: types, File: file(fmt.Sprintf("%s, %s: %q", entry, lastKey(now), value))}
		if _, err := Load(both); !strings.Contains(fmt.Sprint(err), "keep one of them") {
			t.Errorf("%s beside %s: got %v", old, now, err)
		}
	}
}
