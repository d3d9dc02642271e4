package machine_test

import (
	"fmt"
	"log"
	"time"

	"github.com/weir-relay/weir/machine"
)

// A Policy says how often and for how long an item is tried. Give it to a relay as relay.Config.Policy.
func ExamplePolicy() {
	policy := machine.DefaultPolicy()
	fmt.Println("by default:", policy.MaxAttempts, "attempts within", policy.Horizon)

	policy.MaxAttempts = 3              // give up sooner
	policy.Horizon = 7 * 24 * time.Hour // the receiver remembers identifiers for a week
	if err := policy.Validate(); err != nil {
		log.Fatal(err)
	}
	fmt.Println("changed:", policy.MaxAttempts, "attempts within", policy.Horizon)
	// Output:
	// by default: 20 attempts within 23h0m0s
	// changed: 3 attempts within 168h0m0s
}
