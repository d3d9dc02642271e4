package migrations_test

import (
	"context"
	"fmt"
	"log"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// A program installs or upgrades weir's schema when it starts. Several instances may do that at the same time.
func ExampleUp() {
	// Use the URL of your own database instead.
	t := &pgtest.Example{}
	defer t.End()
	url := pgtest.New(t).URL()
	ctx := context.Background()

	if err := migrations.Up(ctx, url); err != nil {
		log.Fatal(err)
	}

	versions, err := migrations.Status(ctx, url)
	if err != nil {
		log.Fatal(err)
	}
	missing := 0
	for _, version := range versions {
		if !version.Applied {
			missing++
		}
	}
	fmt.Println("missing migrations:", missing)
	// Output: missing migrations: 0
}
