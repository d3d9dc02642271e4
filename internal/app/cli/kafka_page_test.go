package cli

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
)

func TestKafkaPage(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Parallel()
	broker, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(3, "usage"))
	if err != nil {
		t.Fatal(err)
	}
	defer broker.Close()
	tryPage(t, "kafka.md", strings.NewReplacer("localhost:9092", broker.ListenAddrs()[0]), "kafka-topics.sh() { :; }")
}
