package replication_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// A relay with a Config creates a replication slot. The slot outlasts the relay, and Postgres keeps WAL for it. So
// drop the slot if no relay will use it again.
func ExampleDrop() {
	url, drop := pgtest.ExampleDatabase() // use the URL of your own database instead
	defer drop()
	ctx := context.Background()
	config := replication.Config{URL: url, Slot: "trial"}

	running, stop := context.WithCancel(ctx)
	defer stop()
	config.OnMessage = func([]byte) { stop() } // only so that this example's relay stops once it reads the WAL
	pool, err := relay.NewPool(ctx, url, 1, 0) // as many connections as one lane needs
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()
	send := func(context.Context, *machine.Item) error { return errors.New("no destination yet") }
	r, err := relay.New(relay.Config{
		Pool:        pool,
		Replication: &config,
		Lanes:       []relay.LaneConfig{{Name: "events", Exporter: relay.ExporterFunc(send)}},
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := r.Run(running); err != nil {
		log.Fatal(err)
	}

	slot, err := replication.Inspect(ctx, pool, config.Slot)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the slot exists after the relay has stopped:", slot.Exists)

	if err := replication.Drop(ctx, config); err != nil {
		log.Fatal(err)
	}
	slot, err = replication.Inspect(ctx, pool, config.Slot)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the slot exists after Drop:", slot.Exists)
	// Output:
	// the slot exists after the relay has stopped: true
	// the slot exists after Drop: false
}
