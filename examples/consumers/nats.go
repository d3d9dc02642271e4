//go:build ignore

// This program creates a NATS lane's stream, reads it, and applies each item once, however often it arrives.
// README.md says how to run it.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-relay/weir/inbox"
)

func main() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, os.Getenv("WEIR_DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	messages, err := subscribe(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for {
		m, err := messages.Next()
		if err != nil {
			log.Fatal(err)
		}
		if err := apply(ctx, pool, m); errors.Is(err, inbox.ErrOtherContent) {
			log.Printf("a person must compare this: %v: %s", err, m.Data())
		} else if err != nil {
			log.Print(err)
			m.NakWithDelay(time.Second) // it comes again
			continue
		}
		m.Ack()
	}
}

func subscribe(ctx context.Context) (jetstream.MessagesContext, error) {
	conn, err := nats.Connect("nats://localhost:4222")
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn)
	if err != nil {
		return nil, err
	}
	stream, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
		Name:       "USAGE",
		Subjects:   []string{"usage.*"},
		Duplicates: 24 * time.Hour,
		MaxAge:     7 * 24 * time.Hour,
	})
	if err != nil {
		return nil, err
	}
	consumer, err := stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: "billing"})
	if err != nil {
		return nil, err
	}
	return consumer.Messages()
}

func apply(ctx context.Context, pool *pgxpool.Pool, m jetstream.Msg) error {
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		first, err := inbox.Receive(ctx, tx, "billing", m.Headers().Get(jetstream.MsgIDHeader), m.Data())
		if err != nil || !first {
			return err // nil if it was applied before
		}
		_, err = tx.Exec(ctx, `INSERT INTO received (body) VALUES ($1)`, m.Data())
		return err
	})
}
