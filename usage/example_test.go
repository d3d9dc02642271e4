package usage_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/usage"
)

// A request handler writes what it did and what was used in one transaction: both happen, or neither.
func ExampleRecord() {
	// Use the URL of your own database instead.
	url, drop := pgtest.ExampleDatabase(`CREATE TABLE completions (request text PRIMARY KEY, tokens int)`)
	defer drop()
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()

	const tokens = 1734
	var recorded int
	err = pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `INSERT INTO completions (request, tokens) VALUES ($1, $2)`, "req_7", tokens)
		if err != nil {
			return err
		}
		recorded, err = usage.Record(ctx, tx, usage.Event{
			TenantKey:  "t_northwind",
			Meter:      "tokens",
			Value:      fmt.Sprint(tokens),
			Dimensions: map[string]string{"model": "large"},
		})
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("new events:", recorded)
	// Output: new events: 1
}

// A consumer of a queue may get a message again. Its id makes it count once.
func ExampleRecordSQL() {
	url, drop := pgtest.ExampleDatabase() // use the URL of your own database instead
	defer drop()
	ctx := context.Background()
	db, err := sql.Open("pgx", url)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	consume := func(messageID string) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback() //nolint:errcheck // after Commit it does nothing
		event := usage.Event{TenantKey: "t_northwind", Meter: "emails", Source: "mail-queue", ID: messageID}
		recorded, err := usage.RecordSQL(ctx, tx, event)
		if err != nil {
			return err
		}
		fmt.Println("new events:", recorded)
		return tx.Commit()
	}
	for range 2 {
		if err := consume("msg_1"); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// new events: 1
	// new events: 0
}

// Thousands of events go by COPY.
func ExampleCopy() {
	url, drop := pgtest.ExampleDatabase() // use the URL of your own database instead
	defer drop()
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()

	events := func(yield func(usage.Event) bool) { // such as the lines of a file
		for range 1000 {
			if !yield(usage.Event{TenantKey: "t_northwind", Meter: "api_requests"}) {
				return
			}
		}
	}
	var copied int64
	err = pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) (err error) {
		copied, err = usage.Copy(ctx, tx, events)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("new events:", copied)
	// Output: new events: 1000
}

// Validate names what is wrong before anything is sent.
func ExampleEvent_Validate() {
	fmt.Println(usage.Event{TenantKey: "t_northwind", Meter: "tokens", Value: "1,250"}.Validate())
	// Output: value is "1,250": need a decimal number such as 12.5
}
