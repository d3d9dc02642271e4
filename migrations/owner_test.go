package migrations_test

import (
	"context"
	"net/url"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// The schema belongs to whoever owns the database, and that is seldom a superuser.
func TestTheOwnerNeedsNoSuperuser(t *testing.T) {
	db := pgtest.New(t)
	owner := db.Name() + "_owner"
	db.Exec(t, `CREATE ROLE `+owner+` LOGIN PASSWORD 'secret'`)
	t.Cleanup(func() {
		_, err := db.Pool().Exec(context.WithoutCancel(t.Context()), `ALTER DATABASE `+db.Name()+` OWNER TO CURRENT_USER; DROP OWNED BY `+owner+` CASCADE; DROP ROLE `+owner)
		if err != nil {
			t.Error(err)
		}
	})
	db.Exec(t, `ALTER DATABASE `+db.Name()+` OWNER TO `+owner)
	u, err := url.Parse(db.URL())
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(owner, "secret")
	for _, step := range []func(context.Context, string) error{migrations.Up, migrations.Down, migrations.Up} {
		if err := step(t.Context(), pgtest.Pooled(t, u.String())); err != nil {
			t.Fatal(err)
		}
	}
}

// weir.enqueue() refuses what can't be sent, and only that: the caller's own INSERT holds it, in the same transaction
// too.
func TestEnqueueRefusesAloneWhatIsUnfit(t *testing.T) {
	db := pgtest.Migrated(t)
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context()) //nolint:errcheck // nothing is to be kept
	if _, err := tx.Exec(t.Context(), `SELECT weir.enqueue('t', 'a', 'test', '1', jsonb_build_object('customer', 'cus_1', 'meter', 'api', 'value', '1', 'timestamp', now()))`); err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec(t.Context(), usage("b", "many")); err != nil {
		t.Errorf("an INSERT after weir.enqueue(): %v, want it to be held", err)
	}
	if pg := refusal(t, db, `SELECT weir.enqueue('t', 'c', 'test', '1', '{"value": "many"}')`); pg == nil || pg.Code != "23514" {
		t.Errorf("weir.enqueue() takes what can't be sent: %v", pg)
	}
}
