package server_test

import (
	"context"
	"errors"
	"net/url"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// withRole returns a URL that logs in as one new role, and works as another. Only the latter may read weir's tables.
func withRole(t *testing.T, db *pgtest.DB) (address, role string) {
	role = db.Name()[:min(50, len(db.Name()))] + "_role"
	login := role + "_login"
	db.Exec(t, `CREATE ROLE `+role+` IN ROLE pg_read_all_data; CREATE ROLE `+login+` LOGIN NOINHERIT PASSWORD 'secret' IN ROLE `+role)
	t.Cleanup(func() {
		if _, err := db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP ROLE `+login+`, `+role); err != nil {
			t.Error(err)
		}
	})
	u, err := url.Parse(db.URL())
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(login, "secret")
	return u.String() + "&role=" + role, role
}

func TestOnlyTheExpressionRunsAsTheLogin(t *testing.T) {
	address, role := withRole(t, pgtest.Migrated(t))
	var before, within, after string
	err := pgtest.OpenUnpooled(t, address).
		QueryRow(t.Context(), `SELECT current_user, `+server.AsLogin(`(SELECT current_user)`)+`, current_user`).
		Scan(&before, &within, &after)
	if err != nil || before != role || within != role+"_login" || after != role {
		t.Errorf("the roles are %s, then %s, then %s: %v", before, within, after, err)
	}
}

// With role= in the URL, a relay still cancels its own claim that hangs.
func TestHangingClaimIsCancelledWithARole(t *testing.T) {
	ctx := t.Context()
	db := pgtest.Migrated(t)
	address, role := withRole(t, db)
	db.Exec(t, `GRANT pg_write_all_data TO `+role+`;
		GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA weir TO PUBLIC;
		CREATE FUNCTION public.hang() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(60); RETURN NULL; END';
		CREATE TRIGGER hang BEFORE UPDATE ON weir.deliveries EXECUTE FUNCTION public.hang()`)
	store := machine.NewStore(pgtest.Open(t, address, machine.SessionParameters()), machine.DefaultPolicy())
	ended := make(chan error, 1)
	go func() {
		_, err := store.Marked("mark").Claim(ctx, machine.Claimer{Exporter: "stripe", Owner: "relay"}, []int64{1})
		ended <- err
	}()
	pgtest.Eventually(t, 20*time.Second, func() bool {
		if err := store.CancelMarked(ctx, "mark", 100*time.Millisecond); err != nil {
			t.Fatal(err)
		}
		return len(ended) > 0
	})
	err := <-ended
	if told, ok := errors.AsType[*pgconn.PgError](err); !ok || told.Code != "57014" {
		t.Errorf("the claim ends with %v, want a cancel", err)
	}
}
