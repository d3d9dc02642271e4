package cli

import (
	"io"
	"runtime"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// These tests run thousands of commands in one process. If each stayed in memory, they would need gigabytes.
func TestFinishedCommandIsFreed(t *testing.T) {
	t.Parallel()
	c, _ := onDatabase(t)
	app := kit.New(strings.NewReader(""), io.Discard, io.Discard, c.env)
	if code := app.Execute(t.Context(), root, []string{"list"}); code != exitOK {
		t.Fatalf("weir list: exit code %d", code)
	}
	finished := weak.Make(app)
	pgtest.Eventually(t, 30*time.Second, func() bool {
		runtime.GC()
		return finished.Value() == nil
	})
}
