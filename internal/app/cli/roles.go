package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/migrations"
)

func migrateRolesCommand() *kit.Command {
	var names migrations.Roles
	var show bool
	c := &kit.Command{
		Use:   "roles",
		Short: "Create the roles for producers, relays and people, and grant their privileges",
		Long: `Create the roles that are missing, and grant each what its job needs. Run it as the schema's owner,
after every weir migrate up. It revokes nothing; weir doctor reports excess privileges.

New roles can't log in: give them LOGIN and a password, or grant them to your own roles. Create
the role for database.replication_url yourself. It needs REPLICATION and no other privilege.`,
		Example: `  weir migrate roles
  weir migrate roles --producer app`,
		On: kit.NoDatabase,
		Run: func(ctx context.Context, a *kit.App) error {
			if show {
				fmt.Fprint(a.Result(map[string]string{"sql": names.SQL()}), names.SQL())
				return nil
			}
			if err := a.Connect(ctx, kit.AllDatabases); err != nil {
				return err
			}
			names.CustomersView = a.Settings.Usage.CustomersFrom
			return kit.Each[[]migrations.Role]{
				Do: func(ctx context.Context, db *admin.Database) ([]migrations.Role, error) {
					return migrations.Grant(ctx, db, names)
				},
				Print: printRoles, Patience: time.Minute,
			}.Run(ctx, a)
		},
	}
	c.StringVar(&names.Producer, "producer", "weir_producer", "`role` that enqueues items and records usage")
	c.StringVar(&names.Relay, "relay", "weir_relay", "`role` of weir run")
	c.StringVar(&names.Operator, "operator", "weir_operator", "`role` that acts on items")
	c.StringVar(&names.Reader, "reader", "weir_reader", "`role` with read-only access")
	c.StringVar(&names.Consumer, "consumer", "weir_consumer", "`role` that uses the inbox")
	c.BoolVar(&show, "sql", false, "print the grants, and change nothing")
	return c
}

func printRoles(w kit.Text, roles []migrations.Role) {
	t := w.Table("JOB", "ROLE", "DONE")
	next := ""
	for _, r := range roles {
		done := "granted"
		if r.Created {
			done, next = "created, granted", "\nNew roles can't log in yet. For each that should: ALTER ROLE … LOGIN PASSWORD '…'\n"
		}
		t.Row(r.Job, r.Name, done)
	}
	t.Print()
	fmt.Fprint(w, next)
}
