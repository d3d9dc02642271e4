package stripe_test

import (
	"context"
	"fmt"
	"log"
	"net/http/httptest"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/machine"
)

// An exporter sends an item to Stripe twice, as after a crash. The customer is billed once.
func ExampleNew() {
	simulated := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	server := httptest.NewServer(simulated.Handler())
	defer server.Close()

	config := stripe.Defaults()
	config.Key = "sk_test_weir"
	config.URL = server.URL // leave it empty for Stripe itself
	e, err := stripe.New(config)
	if err != nil {
		log.Fatal(err)
	}

	// Your program sets e as the Exporter of a relay.LaneConfig instead, and the relay calls Deliver.
	now := time.Now().UTC()
	const payload = `{"customer": "cus_Q1", "meter": "tokens", "value": "1734", "timestamp": %q}`
	item := machine.Item{
		SubjectKind: "usage",
		Mode:        "test",
		Payload:     fmt.Appendf(nil, payload, now.Format(time.RFC3339)),
		ClaimedAt:   now,
	}
	for range 2 {
		outcomes := e.Deliver(context.Background(), []machine.Item{item})
		fmt.Println(outcomes[0].Kind)
	}
	entry, _ := simulated.Entry(item.Identifier())
	fmt.Println("times received:", entry.Received, "times billed:", entry.Billed)
	// Output:
	// accepted
	// accepted
	// times received: 2 times billed: 1
}
