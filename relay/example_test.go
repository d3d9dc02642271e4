package relay_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/outbox"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// A relay runs inside your program, and calls your function for each item.
func Example() {
	url, drop := pgtest.ExampleDatabase() // use the URL of your own database instead
	defer drop()
	ctx, stop := context.WithCancel(context.Background()) // in a program: signal.NotifyContext
	defer stop()
	placeOrders(ctx, url, "o_17") // your application enqueues items with package outbox

	send := func(_ context.Context, item *machine.Item) error {
		_, err := fmt.Printf("%s %s\n", item.SubjectKind, item.Payload)
		return err
	}
	pool, err := relay.NewPool(ctx, url, 1, 0) // as many connections as one lane needs
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()
	r, err := relay.New(relay.Config{
		Pool:        pool,
		Replication: &replication.Config{URL: url, Slot: "orders"}, // without it, the relay polls
		Lanes:       []relay.LaneConfig{{Name: "events", Exporter: relay.ExporterFunc(send), Order: machine.PerKey}},
		Hooks: relay.Hooks{OnSettled: func(attempt relay.Attempt) {
			fmt.Println(attempt.Item.SubjectRef, "is", attempt.State)
			stop() // only so that this example ends
		}},
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := r.Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// order.placed {"order": "o_17"}
	// o_17 is accepted
}

// What the function returns decides what becomes of the item.
func ExampleExporterFunc() {
	url, drop := pgtest.ExampleDatabase() // use the URL of your own database instead
	defer drop()
	ctx := context.Background()
	identifiers := placeOrders(ctx, url, "o_1", "o_2", "o_3", "o_4") // see package outbox

	send := func(_ context.Context, item *machine.Item) error {
		switch item.SubjectRef {
		case "o_2":
			return fmt.Errorf("no such address: %w", relay.ErrDrop) // not tried again
		case "o_3":
			return errors.New("the warehouse is busy") // tried again after a backoff
		case "o_4":
			panic("a bug") // logged, and tried again too
		}
		return nil // only once the destination has stored the item
	}
	pool, err := relay.NewPool(ctx, url, 1, 0) // as many connections as one lane needs
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()
	lane := relay.LaneConfig{Name: "events", Exporter: relay.ExporterFunc(send)}
	r, err := relay.New(relay.Config{Pool: pool, Lanes: []relay.LaneConfig{lane}})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := r.Pass(ctx, "events", 10); err != nil {
		log.Fatal(err)
	}

	for _, identifier := range identifiers {
		item, err := r.Item(ctx, identifier)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(item.SubjectRef, "is", item.State)
	}
	// Output:
	// o_1 is accepted
	// o_2 is rejected
	// o_3 is pending
	// o_4 is pending
}

// A test calls Pass instead of Run. It then checks the result, and looks for items that wait for a person.
func ExampleRelay_Pass() {
	url, drop := pgtest.ExampleDatabase() // use the URL of your own database instead
	defer drop()
	ctx := context.Background()
	placeOrders(ctx, url, "o_1", "o_2") // your application enqueues items with package outbox

	send := func(_ context.Context, item *machine.Item) error {
		if item.SubjectRef == "o_2" {
			return fmt.Errorf("no such address: %w", relay.ErrDrop)
		}
		return nil
	}
	pool, err := relay.NewPool(ctx, url, 1, 0) // as many connections as one lane needs
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()
	lane := relay.LaneConfig{Name: "events", Exporter: relay.ExporterFunc(send)}
	r, err := relay.New(relay.Config{Pool: pool, Lanes: []relay.LaneConfig{lane}})
	if err != nil {
		log.Fatal(err)
	}

	result, err := r.Pass(ctx, "events", 10)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%d accepted, %d rejected\n", result.Accepted, result.Rejected)

	parked, err := r.Parked(ctx, 10) // in production, alert if there are any
	if err != nil {
		log.Fatal(err)
	}
	for _, item := range parked {
		fmt.Printf("%s is %s: %s\n", item.SubjectRef, item.State, item.Reason())
	}
	// Output:
	// 1 accepted, 1 rejected
	// o_2 is rejected: dropped: no such address: the item can never be sent
}

// printer is an exporter that prints each item. Unlike a function, it gets batches, and has limits of its own.
type printer struct{}

func (printer) Deliver(_ context.Context, items []machine.Item) []exporter.Outcome {
	outcomes := make([]exporter.Outcome, len(items))
	for i := range items {
		fmt.Printf("%s %s\n", items[i].SubjectRef, items[i].Payload)
		outcomes[i] = exporter.Outcome{Kind: exporter.Accepted}
	}
	return outcomes
}

func (printer) Limits() exporter.Limits {
	return exporter.Limits{Concurrency: 1, Batch: 100, Timeout: 10 * time.Second}
}

// A scheduled job sends all items that are due, and ends.
func ExampleRelay_Drain() {
	url, drop := pgtest.ExampleDatabase() // use the URL of your own database instead
	defer drop()
	ctx := context.Background()
	placeOrders(ctx, url, "o_1", "o_2") // your application enqueues items with package outbox

	pool, err := relay.NewPool(ctx, url, 1, 0) // as many connections as one lane needs
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()
	lane := relay.LaneConfig{Name: "events", Exporter: printer{}} // any exporter.Exporter
	r, err := relay.New(relay.Config{Pool: pool, Lanes: []relay.LaneConfig{lane}})
	if err != nil {
		log.Fatal(err)
	}

	result, err := r.Drain(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(result.Accepted, "accepted")
	// Unordered output:
	// o_1 {"order": "o_1"}
	// o_2 {"order": "o_2"}
	// 2 accepted
}

// placeOrders enqueues an item for each order, and returns the items' identifiers.
func placeOrders(ctx context.Context, url string, orders ...string) (identifiers []string) {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close(ctx)
	var items []outbox.Item
	for _, order := range orders {
		item := outbox.Item{
			Exporter:       "events", // the lane
			TenantKey:      "acme",
			SubjectKind:    "order.placed",
			SubjectRef:     order,
			Mode:           "test", // "live" in production
			MappingVersion: "1",
			OrderKey:       order,
			Payload:        map[string]string{"order": order},
		}
		items = append(items, item)
		identifiers = append(identifiers, outbox.Identifier(item))
	}
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		_, err := outbox.Enqueue(ctx, tx, items...)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	return identifiers
}
