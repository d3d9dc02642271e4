package bench

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/trial/measure"
)

// nullLane accepts everything.
func nullLane() string { return "type: 'null'" }

// kafkaLane sends to the topic weir_bench of a broker.
func kafkaLane(broker string) string {
	return fmt.Sprintf("type: kafka\nkafka: {brokers: [%q], topic: weir_bench}", broker)
}

// rig has the steps that only these benchmarks take.
type rig struct{ *measure.Rig }

func setUp(ctx context.Context, o measure.Options) (*rig, error) {
	r, err := measure.SetUp(ctx, o)
	return &rig{r}, err
}
