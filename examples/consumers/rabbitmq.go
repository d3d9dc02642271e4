//go:build ignore

// This program declares a RabbitMQ lane's queue, reads it, and applies each item once, however often it arrives.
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
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-relay/weir/inbox"
)

func main() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, os.Getenv("WEIR_DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	for message := range consume("amqp://guest:guest@127.0.0.1:5672") {
		for {
			err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
				first, err := inbox.Receive(ctx, tx, "usage", message.MessageId, message.Body)
				if err != nil || !first {
					return err // nil if it was applied before: acknowledge it all the same
				}
				_, err = tx.Exec(ctx, `INSERT INTO received (body) VALUES ($1)`, message.Body)
				return err
			})
			if errors.Is(err, inbox.ErrOtherContent) {
				log.Printf("a person must compare this: %v: %s", err, message.Body)
				break
			}
			if err == nil {
				break
			}
			log.Print(err)
			time.Sleep(time.Second)
		}
		if err := message.Ack(false); err != nil {
			log.Fatal(err) // RabbitMQ delivers the message again
		}
	}
	log.Fatal("RabbitMQ has closed the connection")
}

func consume(url string) <-chan amqp.Delivery {
	connection, err := amqp.Dial(url)
	if err != nil {
		log.Fatal(err)
	}
	channel, err := connection.Channel()
	if err != nil {
		log.Fatal(err)
	}
	if err := channel.Qos(100, 0, false); err != nil {
		log.Fatal(err)
	}
	if _, err := channel.QueueDeclare("usage", true, false, false, false, amqp.Table{"x-queue-type": "quorum"}); err != nil {
		log.Fatal(err)
	}
	messages, err := channel.Consume("usage", "", false, false, false, false, nil)
	if err != nil {
		log.Fatal(err)
	}
	return messages
}
