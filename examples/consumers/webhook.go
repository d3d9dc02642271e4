//go:build ignore

// This program receives a webhook lane's requests, checks their signatures, and applies each item once, however often it arrives.
// README.md says how to run it.
package main

import (
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"os"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	standard "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/weir-relay/weir/inbox"
)

func main() {
	pool, err := pgxpool.New(context.Background(), os.Getenv("WEIR_DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	secret, err := standard.NewWebhook(os.Getenv("WEIR_LANES_EVENTS_SECRET"))
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("POST /usage", func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		if err != nil || secret.Verify(body, r.Header) != nil {
			http.Error(w, "the signature isn't valid", http.StatusUnauthorized)
			return
		}
		err = pgx.BeginFunc(r.Context(), pool, func(tx pgx.Tx) error {
			first, err := inbox.Receive(r.Context(), tx, "usage", r.Header.Get("Webhook-Id"), body)
			if err != nil || !first {
				return err // nil if it was applied before: respond with 200 all the same
			}
			_, err = tx.Exec(r.Context(), `INSERT INTO received (body) VALUES ($1)`, body)
			return err
		})
		if errors.Is(err, inbox.ErrOtherContent) { // weir leaves the item to a person
			http.Error(w, err.Error(), http.StatusUnprocessableEntity)
		} else if err != nil {
			http.Error(w, "not now", http.StatusServiceUnavailable)
		}
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", nil))
}
