package connect_test

import (
	"net/url"
	"testing"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// A login with ALTER ROLE … SET role works as that role, unless weir couldn't work then.
func TestRoleOfALogin(t *testing.T) {
	t.Parallel()
	server := pgtest.Cluster(t, postgres.Options{NoFsync: true})
	admin := open(t, server.URL("postgres"), 1, nil)
	exec := func(t *testing.T, sql string) {
		if _, err := admin.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	exec(t, `CREATE ROLE lasting`)
	exec(t, `CREATE ROLE deploy LOGIN PASSWORD 'secret' IN ROLE lasting, pg_monitor`)
	exec(t, `ALTER ROLE deploy SET role = lasting`)
	login, err := url.Parse(server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	login.User = url.UserPassword("deploy", "secret")

	for _, tt := range []struct{ name, setUp, parameter, want string }{
		{"before the installation", `SELECT`, "", "lasting"},
		{"the URL names a role", `SELECT`, "&role=pg_monitor", "pg_monitor"},
		{"the URL names none", `SELECT`, "&role=none", "deploy"},
		{"the role owns the schema", `CREATE SCHEMA weir AUTHORIZATION lasting`, "", "lasting"},
		{"the login owns the schema", `ALTER SCHEMA weir OWNER TO deploy`, "", "deploy"},
	} {
		exec(t, tt.setUp)
		t.Run(tt.name, func(t *testing.T) {
			var got string
			err := open(t, login.String()+tt.parameter, 1, nil).QueryRow(t.Context(), `SELECT current_user`).Scan(&got)
			if err != nil || got != tt.want {
				t.Errorf("weir works as %q, want %q: %v", got, tt.want, err)
			}
		})
	}

	exec(t, `DROP SCHEMA weir`)
	stream, err := connect.DirectAsLogin(t.Context(), login.String(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close(t.Context())
	var got string
	if err := stream.QueryRow(t.Context(), `SELECT current_user`).Scan(&got); err != nil || got != "deploy" {
		t.Errorf("replication works as %q: %v", got, err)
	}
}

// Behind a pooler, weir takes the session's default role, and not one that another client has left.
func TestRoleBehindAPooler(t *testing.T) {
	db := pgtest.New(t)
	db.Exec(t, `ALTER DATABASE `+db.Name()+` SET role = pg_monitor`)
	pooler := pgtest.Pooler(t, db.URL(), "transaction")
	pool := open(t, pooler, 1, nil)
	for _, left := range []string{`SELECT`, `SET ROLE pg_read_all_stats`, `SET ROLE NONE`} {
		if _, err := pool.Exec(t.Context(), left); err != nil {
			t.Fatal(err)
		}
		var got string
		if err := pool.QueryRow(t.Context(), `SELECT current_user`).Scan(&got); err != nil || got != "pg_monitor" {
			t.Errorf("after %s, weir works as %q: %v", left, got, err)
		}
	}
}
