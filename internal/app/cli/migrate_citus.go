package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/citus"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func migrateCitusCommand() *kit.Command {
	var coordinator string
	c := &kit.Command{
		Use:   "citus TABLE",
		Short: "Install the functions that producers call on a Citus cluster",
		Long: `Install the schema weir_citus on a Citus cluster. Its functions record usage and enqueue items on
the worker that has the tenant's rows of TABLE, in the same transaction. Citus copies them to all
workers, also to later ones. Run it again after you upgrade weir.

The functions run with the rights of the role in --coordinator. Use the role that has run
weir migrate up on the workers.`,
		Args: cobra.ExactArgs(1),
		On:   kit.NoDatabase,
		Run: func(ctx context.Context, a *kit.App) error {
			if coordinator == "" {
				return action.Inputf("give --coordinator the URL of the cluster's coordinator")
			}
			in, err := citus.Install(ctx, coordinator, a.Args[0])
			if err != nil {
				return err
			}
			a.Result(in).Say("Installed weir_citus.record_usage and weir_citus.enqueue. Their tenant is a value of %s.%s, of type %s.", in.Table, in.Column, in.Type)
			return nil
		},
	}
	c.StringVar(&coordinator, "coordinator", "", "`URL` of the coordinator; its password may be in PGPASSWORD or a password file")
	return c
}
