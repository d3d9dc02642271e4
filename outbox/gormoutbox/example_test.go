package gormoutbox_test

import (
	"context"
	"fmt"
	"log"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/outbox"
	"github.com/weir-relay/weir/outbox/gormoutbox"
)

// An order and its event commit together, or neither does.
func ExampleEnqueue() {
	// Use the URL of your own database instead.
	url, drop := pgtest.ExampleDatabase(`CREATE TABLE orders (id text PRIMARY KEY)`)
	defer drop()
	ctx := context.Background()
	db, err := gorm.Open(postgres.Open(url))
	if err != nil {
		log.Fatal(err)
	}

	type Order struct{ ID string }
	order := Order{ID: "o_17"}
	err = db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
		if err := tx.Create(&order).Error; err != nil {
			return err
		}
		_, err := gormoutbox.Enqueue(tx, outbox.Item{
			Exporter:    "events", // the lane
			TenantKey:   "acme",
			SubjectKind: "order.placed",
			SubjectRef:  order.ID,
			Mode:        "test", // "live" in production
			Payload:     map[string]string{"order": order.ID},
		})
		return err
	})
	if err != nil {
		log.Fatal(err)
	}

	var item gormoutbox.Record
	err = db.WithContext(ctx).Take(&item, "subject_ref = ?", order.ID).Error
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s %s is %s\n", item.SubjectKind, item.Payload, item.State)
	// Output: order.placed {"order": "o_17"} is pending
}
