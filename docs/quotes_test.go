package docs

import (
	"os"
	"strings"
	"testing"
)

// The lines of Go in the README and in "weir in Go" are those of an example that runs.
func TestPagesQuoteTheGoExample(t *testing.T) {
	withoutTabs := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return strings.ReplaceAll(string(text), "\t", "")
	}
	example := withoutTabs("../outbox/example_test.go")
	for _, page := range []string{"../README.md", "relay/go.md"} {
		_, code, found := strings.Cut(withoutTabs(page), "```go\n")
		code, _, _ = strings.Cut(code, "```")
		if !found || !strings.Contains(example, code) {
			t.Errorf("ExampleEnqueue lacks these lines of %s:\n%s", page, code)
		}
	}
}
