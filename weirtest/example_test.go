package weirtest_test

import (
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/usage"
	"github.com/weir-relay/weir/weirtest"
)

// The body of a test that checks a bill.
func Example() {
	// In your test, t is the *testing.T, url is that of your test database, and settings the path of your weir.yaml.
	t := &pgtest.Example{}
	defer t.End()
	url := pgtest.Migrated(t).URL()
	settings, remove := pgtest.ExampleSettings(`usage: {meters: {tokens: {}}}`)
	defer remove()

	w := weirtest.New(t, url, settings)

	// Let your application work in the database at w.URL, and commit.
	ctx := t.Context()
	conn, err := pgx.Connect(ctx, w.URL)
	if err != nil {
		t.Fatalf("connect: %v", err)
	}
	defer conn.Close(ctx)
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		_, err := usage.Record(ctx, tx,
			usage.Event{TenantKey: "cus_Q1", Meter: "tokens", Value: "1700"},
			usage.Event{TenantKey: "cus_Q1", Meter: "tokens", Value: "34"},
			usage.Event{TenantKey: "cus_Q2", Meter: "tokens", Value: "12.5"},
		)
		return err
	})
	if err != nil {
		t.Fatalf("record usage: %v", err)
	}

	w.AssertBilled("cus_Q1", "tokens", 1734) // any other quantity fails the test

	// Billed returns the quantity, for a check of your own.
	for _, customer := range []string{"cus_Q1", "cus_Q2", "cus_Q3"} {
		fmt.Println(customer, w.Billed(customer, "tokens"))
	}
	// Output:
	// cus_Q1 1734
	// cus_Q2 12.5
	// cus_Q3 0
}
