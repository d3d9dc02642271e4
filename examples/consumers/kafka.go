//go:build ignore

// This program reads a Kafka lane's topic, and applies each item once, however often it arrives.
// README.md says how to run it.
package main

import (
	"context"
	"errors"
	"log"
	"os"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/inbox"
)

func main() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, os.Getenv("WEIR_DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers("localhost:9092"), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("usage"))
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollFetches(ctx) // also commits the offsets of what the last call returned
		if err := fetches.Err(); err != nil {
			log.Fatal(err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if err := apply(ctx, pool, r); errors.Is(err, inbox.ErrOtherContent) {
				log.Printf("a person must compare this: %v: %s", err, r.Value)
			} else if err != nil {
				log.Fatal(err) // the record's offset isn't committed: it comes again
			}
		})
	}
}

func apply(ctx context.Context, pool *pgxpool.Pool, r *kgo.Record) error {
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		first, err := inbox.Receive(ctx, tx, "billing", header(r, "weir-identifier"), r.Value)
		if err != nil || !first {
			return err // nil if it was applied before
		}
		_, err = tx.Exec(ctx, `INSERT INTO received (body) VALUES ($1)`, r.Value)
		return err
	})
}

func header(r *kgo.Record, name string) string {
	for _, h := range r.Headers {
		if h.Key == name {
			return string(h.Value)
		}
	}
	return ""
}
