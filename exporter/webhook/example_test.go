package webhook_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/weir-relay/weir/exporter/webhook"
	"github.com/weir-relay/weir/machine"
)

// An exporter posts each item to a receiver.
func ExampleNew() {
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		fmt.Printf("%s %s\n", r.Method, body)
	}))
	defer receiver.Close()

	settings := webhook.Defaults()
	settings.URL = receiver.URL
	settings.Networks = []string{"127.0.0.1/32", "::1/128"} // only for a receiver outside the public internet
	e, err := webhook.New(*settings)
	if err != nil {
		log.Fatal(err)
	}

	// Your program sets e as the Exporter of a relay.LaneConfig instead, and the relay calls Deliver.
	item := machine.Item{SubjectKind: "order.placed", Payload: []byte(`{"order": "o_17"}`)}
	outcomes := e.Deliver(context.Background(), []machine.Item{item})
	fmt.Println(outcomes[0].Kind)
	// Output:
	// POST {"order": "o_17"}
	// accepted
}
