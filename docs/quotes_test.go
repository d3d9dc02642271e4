package docs

import (
	"os"
	"strings"
	"testing"
)

// The lines of Go in "weir in Go" are those of an example that runs.
func TestGoPageQuotesItsExample(t *testing.T) {
	var texts []string
	for _, name := range []string{"relay/go.md", "../outbox/example_test.go"} {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, strings.ReplaceAll(string(text), "\t", ""))
	}
	_, code, found := strings.Cut(texts[0], "```go\n")
	code, _, _ = strings.Cut(code, "```")
	if !found || !strings.Contains(texts[1], code) {
		t.Errorf("ExampleEnqueue lacks these lines:\n%s", code)
	}
}
