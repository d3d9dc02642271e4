package doctor

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// weir doctor calls a version tested only if the manual promises it, and CI runs on it.
func TestTestedServersAreTheDocumentedOnes(t *testing.T) {
	supported := fmt.Sprintf("Postgres %d to %d", oldestServer, newestServer)
	for file, want := range map[string]string{
		"README.md":               supported,
		"docs/operate/install.md": supported,
		"Makefile":                fmt.Sprintf("NEWEST ?= %d", newestServer),
	} {
		text, err := os.ReadFile("../../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(strings.Join(strings.Fields(string(text)), " "), want) {
			t.Errorf("%s doesn't say %q", file, want)
		}
	}
}
