package config_test

import (
	"fmt"
	"testing"

	"github.com/weir-relay/weir/machine"
)

// A FIFO queue keeps only the order in which the lane sends.
func TestFIFOQueueHasAnOrder(t *testing.T) {
	for _, tt := range []struct {
		setting, queue string
		want           machine.Order
	}{
		{"", "usage.fifo", machine.PerKey},
		{"order: best_effort,", "usage.fifo", machine.BestEffort},
		{"", "usage", machine.BestEffort},
	} {
		c, err := loadList(t, fmt.Sprintf("lanes: {events: {type: sqs, %s sqs: {queue_url: 'http://127.0.0.1:1/1/%s'}}}", tt.setting, tt.queue))
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Lanes["events"].Order; got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}
