package torture

import (
	"os"
	"testing"
)

// evidenceFolder returns a temporary folder that stays if the test fails, since a failed seed's error points into it.
func evidenceFolder(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "weir-evidence-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			return
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
