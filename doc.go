// Package weir, for embedding, runs the whole program weir with exporters of your own, and is the map of the other
// packages. weir is an outbox relay for Postgres, built for usage billing: it delivers what your transactions commit.
// A program can enqueue items, run a relay, consume messages and test its bills. Each part works without the others.
//
// # For applications
//
// These packages work in your application's database and tests. The relay may be another process.
//
//   - [github.com/weir-relay/weir/outbox] enqueues items in a transaction of pgx or database/sql.
//   - [github.com/weir-relay/weir/outbox/gormoutbox] does the same with GORM.
//   - [github.com/weir-relay/weir/usage] records raw usage, which weir adds up and bills.
//   - [github.com/weir-relay/weir/inbox] lets a consumer apply each message once.
//   - [github.com/weir-relay/weir/migrations] installs and upgrades the schema.
//   - [github.com/weir-relay/weir/weirtest] asserts what a customer would be billed.
//
// # For embedding
//
// These packages run a relay inside your program.
//
//   - [github.com/weir-relay/weir/relay] delivers the items, to a function of yours or any other exporter.
//   - [github.com/weir-relay/weir/machine] has the types Item, Policy and Order.
//   - [github.com/weir-relay/weir/replication] has the Config with which a relay reads the WAL.
//   - [github.com/weir-relay/weir/checkpoint] has how far a relay has read it, and the counts of items there.
//   - [github.com/weir-relay/weir/exporter] is the contract with a destination. Kafka, Stripe and the others are below it.
//   - [github.com/weir-relay/weir/tracing] records attempts as OpenTelemetry spans.
//   - [Main] runs all of weir's commands instead of only a relay.
//
// A program that follows the manual of the latest release keeps working with the next one, unless the changelog has a
// step for it.
//
// # A whole program
//
// This program installs weir's schema, enqueues an item with pgx, and relays it to the function send.
//
//	package main
//
//	import (
//		"context"
//		"fmt"
//		"log"
//		"os"
//		"os/signal"
//		"syscall"
//
//		"github.com/jackc/pgx/v5"
//		"github.com/weir-relay/weir/machine"
//		"github.com/weir-relay/weir/migrations"
//		"github.com/weir-relay/weir/outbox"
//		"github.com/weir-relay/weir/relay"
//		"github.com/weir-relay/weir/replication"
//	)
//
//	func main() {
//		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
//		defer stop()
//		if err := run(ctx, os.Getenv("DATABASE_URL")); err != nil {
//			log.Fatal(err)
//		}
//	}
//
//	func run(ctx context.Context, url string) error {
//		if err := migrations.Up(ctx, url); err != nil {
//			return err
//		}
//		if err := placeOrder(ctx, url, "o_17"); err != nil {
//			return err
//		}
//		pool, err := relay.NewPool(ctx, url, 1, 0) // as many connections as one lane needs
//		if err != nil {
//			return err
//		}
//		defer pool.Close()
//		r, err := relay.New(relay.Config{
//			Pool:        pool,
//			Replication: &replication.Config{URL: url, Slot: "shop"}, // without it, the relay polls
//			Lanes:       []relay.LaneConfig{{Name: "events", Exporter: relay.ExporterFunc(send), Order: machine.PerKey}},
//		})
//		if err != nil {
//			return err
//		}
//		return r.Run(ctx) // until ctx ends
//	}
//
//	func placeOrder(ctx context.Context, url, id string) error {
//		conn, err := pgx.Connect(ctx, url)
//		if err != nil {
//			return err
//		}
//		defer conn.Close(ctx)
//		return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
//			// Write the order itself here. It commits together with the item, or neither does.
//			_, err := outbox.Enqueue(ctx, tx, orderPlaced(id))
//			return err
//		})
//	}
//
//	func orderPlaced(id string) outbox.Item {
//		return outbox.Item{
//			Exporter:    "events", // the lane
//			TenantKey:   "acme",
//			SubjectKind: "order.placed",
//			SubjectRef:  id,
//			Mode:        "test", // "live" in production
//			OrderKey:    id,
//			Payload:     map[string]string{"order": id},
//		}
//	}
//
//	func send(ctx context.Context, item *machine.Item) error {
//		if item.SubjectKind != "order.placed" {
//			return fmt.Errorf("unknown kind %s: %w", item.SubjectKind, relay.ErrDrop) // not tried again
//		}
//		_, err := fmt.Printf("%s %s\n", item.SubjectKind, item.Payload)
//		return err // any other error is tried again
//	}
//
// Set DATABASE_URL, and start the program with "go run .". It prints the following line, and runs until you press
// Ctrl-C. A second run doesn't print the line, since the same item is enqueued only once.
//
//	order.placed {"order": "o_17"}
//
// Every instance of your program may run the relay: they share the items. To read the WAL, the relay needs
// wal_level = logical and a role that may replicate; without them, leave Replication out. Postgres keeps WAL for the
// slot while no relay runs, so drop the slot when you have finished trying:
//
//	SELECT pg_drop_replication_slot('shop');
package weir
