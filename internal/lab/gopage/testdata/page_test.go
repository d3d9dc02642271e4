package main

import (
	"os"
	"testing"

	"github.com/jackc/pgx/v5"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/weir-relay/weir/weirtest"
)

// This file joins those of the page, and calls what the page's own tests don't.

func TestMain(m *testing.M) {
	if os.Getenv("DATABASE_URL") != "" {
		main()
		return
	}
	m.Run()
}

func TestOtherDriversAndTheInbox(t *testing.T) {
	ctx := t.Context()
	w := weirtest.New(t, os.Getenv("TEST_DATABASE_URL"), "weir.yaml")
	orm, err := gorm.Open(postgres.Open(w.URL))
	must(t, err)
	must(t, enqueueWithGORM(ctx, orm, "o_1"))

	db, err := orm.DB()
	must(t, err)
	defer db.Close()
	tx, err := db.BeginTx(ctx, nil)
	must(t, err)
	must(t, enqueueWithSQL(ctx, tx, "o_2"))
	must(t, tx.Commit())

	conn, err := pgx.Connect(ctx, w.URL)
	must(t, err)
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, `CREATE TEMPORARY TABLE shipments (order_id text NOT NULL)`)
	must(t, err)
	for range 2 {
		must(t, ship(ctx, conn, "weir_1", []byte(`{"order": "o_1"}`)))
	}

	const counts = `SELECT (SELECT count(*) FROM weir.outbox), (SELECT count(*) FROM shipments)`
	var items, shipments int
	must(t, conn.QueryRow(ctx, counts).Scan(&items, &shipments))
	if items != 2 || shipments != 1 {
		t.Errorf("got %d items and %d shipments", items, shipments)
	}
}
