package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/migrations"
)

func (a *app) migrateRolesCommand() *cobra.Command {
	var names migrations.Roles
	var show bool
	c := &cobra.Command{
		Use:   "roles",
		Short: "Create the roles for producers, relays and people, and grant their privileges",
		Long: `Create the roles that are missing, and grant each what its job needs. Run it as the schema's owner,
after every weir migrate up. It revokes nothing; weir doctor reports excess privileges.

New roles can't log in: give them LOGIN and a password, or grant them to your own roles. Create
the role for database.replication_url yourself. It needs REPLICATION and no other privilege.`,
		Example: `  weir migrate roles
  weir migrate roles --producer app`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if show {
				return a.emit(map[string]string{"sql": names.SQL()}, func(w io.Writer) { fmt.Fprint(w, names.SQL()) })
			}
			return onEach(a, c, job[[]migrations.Role]{
				do: func(ctx context.Context, db *admin.Database) ([]migrations.Role, error) {
					return migrations.Grant(ctx, db, names)
				},
				print: printRoles, patience: time.Minute,
			})
		},
	}
	flags := c.Flags()
	flags.StringVar(&names.Producer, "producer", "weir_producer", "`role` that enqueues items and records usage")
	flags.StringVar(&names.Relay, "relay", "weir_relay", "`role` of weir run")
	flags.StringVar(&names.Operator, "operator", "weir_operator", "`role` that acts on items")
	flags.StringVar(&names.Reader, "reader", "weir_reader", "`role` with read-only access")
	flags.StringVar(&names.Consumer, "consumer", "weir_consumer", "`role` that uses the inbox")
	flags.BoolVar(&show, "sql", false, "print the grants, and change nothing")
	return c
}

func printRoles(w io.Writer, roles []migrations.Role) {
	var rows [][]string
	next := ""
	for _, r := range roles {
		done := "granted"
		if r.Created {
			done, next = "created, granted", "\nNew roles can't log in yet. For each that should: ALTER ROLE … LOGIN PASSWORD '…'\n"
		}
		rows = append(rows, []string{r.Job, r.Name, done})
	}
	table(w, []string{"JOB", "ROLE", "DONE"}, rows)
	fmt.Fprint(w, next)
}
