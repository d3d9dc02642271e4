package inbox_test

import (
	"context"
	"fmt"
	"log"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A webhook handler adds a payment to its invoice once, although the provider delivers the event twice.
func ExampleFirst() {
	// Use the URL of your own database instead.
	url, drop := pgtest.ExampleDatabase(
		`CREATE TABLE invoices (id text PRIMARY KEY, paid int NOT NULL)`,
		`INSERT INTO invoices VALUES ('in_1', 0)`,
	)
	defer drop()
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()

	handle := func(eventID string, amount int) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			first, err := inbox.First(ctx, tx, "payments", eventID)
			if err != nil || !first {
				return err // nil if it was handled before: respond with 200 all the same
			}
			_, err = tx.Exec(ctx, `UPDATE invoices SET paid = paid + $1 WHERE id = 'in_1'`, amount)
			return err
		})
	}
	for range 2 {
		if err := handle("evt_1", 500); err != nil {
			log.Fatal(err)
		}
	}

	var paid int
	err = pool.QueryRow(ctx, `SELECT paid FROM invoices`).Scan(&paid)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("paid:", paid)
	// Output: paid: 500
}

// A consumer ships an order once, although a relay sends its item twice. The message id is the item's identifier.
func ExampleReceive() {
	// Use the URL of your own database instead.
	url, drop := pgtest.ExampleDatabase(`CREATE TABLE shipments (order_id text NOT NULL)`)
	defer drop()
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()

	ship := func(identifier string, payload []byte) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			first, err := inbox.Receive(ctx, tx, "shipping", identifier, payload)
			if err != nil || !first {
				return err // nil if it was handled before
			}
			_, err = tx.Exec(ctx, `INSERT INTO shipments (order_id) VALUES ($1::jsonb ->> 'order')`, payload)
			return err
		})
	}
	for range 2 {
		if err := ship("weir_1", []byte(`{"order": "o_17"}`)); err != nil {
			log.Fatal(err)
		}
	}

	var shipped []string
	err = pool.QueryRow(ctx, `SELECT array_agg(order_id) FROM shipments`).Scan(&shipped)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("shipped:", shipped)
	// Output: shipped: [o_17]
}
