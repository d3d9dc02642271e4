package outbox_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/outbox"
)

// usage is the payload of so many requests at a time.
func usage(requests string, at time.Time) map[string]string {
	return map[string]string{
		"customer":  "cus_NffrFeUfNV2Hib",
		"meter":     "api_requests",
		"value":     requests,
		"timestamp": at.UTC().Format(time.RFC3339),
	}
}

// A request handler stores a request and the usage that it will bill, in one transaction.
func ExampleEnqueue() {
	// Use the URL of your own database instead.
	url, drop := pgtest.ExampleDatabase(`CREATE TABLE requests (id text PRIMARY KEY)`)
	defer drop()
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()

	// The request's own time, which is the same in a retry.
	receivedAt := time.Date(2026, time.March, 1, 14, 0, 0, 0, time.UTC)
	err = pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { // it rolls back after an error
		if _, err := tx.Exec(ctx, `INSERT INTO requests (id) VALUES ($1) ON CONFLICT DO NOTHING`, "7f3a"); err != nil {
			return err
		}
		_, err := outbox.Enqueue(ctx, tx, outbox.Item{
			TenantKey: "acme", SubjectRef: "request:7f3a", Mode: "test",
			Payload: map[string]any{"customer": "cus_Q1", "meter": "tokens", "value": "1734", "timestamp": receivedAt},
		})
		return err
	})
	if err != nil {
		log.Fatal(err)
	}

	const both = `SELECT r.id, i.subject_ref, i.payload ->> 'value', i.state FROM requests r, weir.items i`
	var request, item, value, state string
	err = pool.QueryRow(ctx, both).Scan(&request, &item, &value, &state)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("request:", request)
	fmt.Println("item:", item, value, state)
	// Output:
	// request: 7f3a
	// item: request:7f3a 1734 pending
}

// tenRequestsSQL enqueues the usage of an hour.
const tenRequestsSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
VALUES ('t_northwind', 'usage:hour:2025-01-31T12:00:00Z', 'live',
        '{"customer": "cus_NffrFeUfNV2Hib", "meter": "api_requests", "value": "10",
          "timestamp": "2025-01-31T12:00:00Z"}')`

// The usage of an hour was enqueued already, and has grown since. An item never changes, so the difference becomes a
// correction: an item of its own. This example uses database/sql.
func ExampleEnqueueSQL() {
	// Use the URL of your own database instead.
	url, drop := pgtest.ExampleDatabase(tenRequestsSQL)
	defer drop()
	ctx := context.Background()
	db, err := sql.Open("pgx", url)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer tx.Rollback() //nolint:errcheck // after Commit it does nothing

	hour := time.Date(2025, time.January, 31, 12, 0, 0, 0, time.UTC)
	item := outbox.Item{
		TenantKey:  "t_northwind",
		SubjectRef: "usage:hour:2025-01-31T12:00:00Z",
		Mode:       "live",
		Payload:    usage("12", hour),
	}
	_, err = outbox.EnqueueSQL(ctx, tx, item)
	if errors.Is(err, outbox.ErrPayloadMismatch) { // it was enqueued with 10 requests
		item.SubjectKind = "correction"
		item.SubjectRef += ":1"
		item.Payload = usage("2", hour)
		_, err = outbox.EnqueueSQL(ctx, tx, item)
	}
	if err != nil {
		log.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		log.Fatal(err)
	}

	rows, err := db.QueryContext(ctx, `SELECT subject_kind, subject_ref, payload ->> 'value' FROM weir.items ORDER BY id`)
	if err != nil {
		log.Fatal(err)
	}
	defer rows.Close()
	for rows.Next() {
		var kind, ref, value string
		if err := rows.Scan(&kind, &ref, &value); err != nil {
			log.Fatal(err)
		}
		fmt.Println(kind, ref, value)
	}
	if err := rows.Err(); err != nil {
		log.Fatal(err)
	}
	// Output:
	// usage usage:hour:2025-01-31T12:00:00Z 10
	// correction usage:hour:2025-01-31T12:00:00Z:1 2
}

// The identifier is known before anything is written. It is the one that the provider sees.
func ExampleIdentifier() {
	fmt.Println(outbox.Identifier(outbox.Item{
		TenantKey:  "t_northwind",
		SubjectRef: "usage:request:1",
		Mode:       "live",
	}))
	// Output: weir_b921418916346a0c44a8bfc3803ffe50ff2979ec4533ad5c2b64f06a3ca7196c
}
