package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/tool"
)

func TestNATSPage(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Parallel()
	server, err := tool.Start("nats", fmt.Sprintf(`listen: "127.0.0.1:-1", jetstream {store_dir: %q}`, t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	tryPage(t, "nats.md", strings.NewReplacer("localhost:4222", server.Ready), "nats-server() { :; }")
}
