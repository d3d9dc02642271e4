//go:build ignore

// This program reads an SQS lane's queue, and applies each item once, however often it arrives.
// README.md says how to run it.
package main

import (
	"context"
	"log"
	"os"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/inbox"
)

var queue = "https://sqs.eu-west-1.amazonaws.com/123456789012/usage.fifo"

func main() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, os.Getenv("WEIR_DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	settings, err := config.LoadDefaultConfig(ctx)
	if err != nil {
		log.Fatal(err)
	}
	client := sqs.NewFromConfig(settings)
	for {
		got, err := client.ReceiveMessage(ctx, &sqs.ReceiveMessageInput{
			QueueUrl: &queue, MaxNumberOfMessages: 10, WaitTimeSeconds: 20, MessageAttributeNames: []string{"weir-identifier"},
		})
		if err != nil {
			log.Fatal(err)
		}
		for _, m := range got.Messages {
			if err = apply(ctx, pool, m); err == nil {
				_, err = client.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: &queue, ReceiptHandle: m.ReceiptHandle})
			}
			if err != nil {
				log.Print(err)
				break // it comes again with those behind it, in order
			}
		}
	}
}

func apply(ctx context.Context, pool *pgxpool.Pool, m types.Message) error {
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		first, err := inbox.First(ctx, tx, "billing", *m.MessageAttributes["weir-identifier"].StringValue)
		if err != nil || !first {
			return err // nil if it was applied before
		}
		_, err = tx.Exec(ctx, `INSERT INTO received (body) VALUES ($1)`, *m.Body)
		return err
	})
}
