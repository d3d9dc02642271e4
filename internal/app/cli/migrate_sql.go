package cli

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/migrations"
)

func migrateSQLCommand() *kit.Command {
	var script migrations.Script
	c := &kit.Command{
		Use:   "sql",
		Short: "Print the schema, or an upgrade, for another migration tool",
		Long: `Print the SQL that installs weir's schema, or with --from upgrades it. The first line names the
schema's version after the SQL has run. You can switch to weir migrate up at any time.

An installation is one statement, and runs inside or outside a transaction. An upgrade builds
indexes concurrently, so that producers keep running: have your tool run it statement by
statement, without a transaction. If it can't, or the tables are small, add --single-transaction.

Further statements apply usage.tables, usage.customers_query and subscriptions, if those are set.
After you change those settings, print the SQL again, with the schema's current version as --from.

A statement fails if it doesn't get a lock soon. Unlike weir migrate up, it doesn't try again.`,
		Example: `  weir migrate sql > db/migrations/0042_weir.sql
  weir migrate sql --from 62`,
		On: kit.SettingsOnly,
		Run: func(_ context.Context, a *kit.App) error {
			sql, err := script.SQL()
			if err != nil {
				return action.Inputf("--from: %w", err)
			}
			sql += a.Settings.Usage.Followed().SQL() + outboxTablesOf(a.Settings).SQL()
			_, err = fmt.Fprint(a.Result(map[string]string{"sql": sql}), sql)
			return err
		},
	}
	c.Int64Var(&script.From, "from", 0, "`version` of the schema that the database has")
	c.BoolVar(&script.SingleTransaction, "single-transaction", false,
		"upgrade in one statement, which blocks your application's writes to weir until it ends")
	return c
}
