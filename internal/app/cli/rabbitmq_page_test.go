package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/rabbit"
)

func TestRabbitMQPage(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Parallel()
	tryPage(t, "rabbitmq.md", strings.NewReplacer("127.0.0.1:5672", rabbit.Start(t).Address), "")
}
