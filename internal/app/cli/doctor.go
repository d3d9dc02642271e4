package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// doctorCommand returns weir doctor.
func (a *app) doctorCommand() *cobra.Command {
	var offline bool
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check the server, schema, slot, privileges and lanes",
		Long: `Check everything that weir needs, mostly by trying it. doctor connects as the relay does. In a
transaction that it rolls back, it enqueues an item, claims it and settles it. It streams from a
temporary slot, and contacts each lane's destination: at Stripe, it checks the key and the meters.

The checks leave only a gap in the item ids, and an empty message in the write-ahead log that
tests whether commits complete. The exit code is 3 if a check fails.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			settings, err := a.config()
			if err != nil {
				return err
			}
			if _, err := a.url(); err != nil {
				return err
			}
			all, err := a.databases(c.Context())
			if err != nil {
				return err
			}
			defer all.Close()
			d := &doctor.Doctor{
				Config:  settings,
				Connect: a.relayReached,
				Look:    func(db machine.DB) home.Looker { return admin.Looker(settings, a.logger(settings), db) },
				Health: func(ctx context.Context, pool *connect.Pool) []doctor.Finding {
					return admin.Of(all, all.Get(settings.Label()), a.logger(settings)).Findings(ctx)
				},
				Stream:     lanes.Replication(settings, a.logger(settings)),
				Afterwards: lanes.Afterwards(settings),
				Version:    readBuild().Version,
			}
			if !offline {
				d.Exporter = func(lane string) (exporter.Exporter, error) {
					return lanes.New(settings, lane, a.logger(settings))
				}
				d.Sums = func(ctx context.Context, lane string) []doctor.Finding {
					return admin.TrySums(ctx, settings, lane, a.logger(settings))
				}
			}
			return a.report(d.Examine(c.Context()))
		},
	}
	c.Flags().BoolVar(&offline, "offline", false, "skip the checks that contact the lanes' destinations")
	return c
}

// relayReached returns relayPool after a first connection.
func (a *app) relayReached(ctx context.Context) (*connect.Pool, error) {
	pool, err := a.relayPool(ctx)
	if err != nil {
		return nil, err
	}
	if err := reach(ctx, a.loaded.Database.URL, pool); err != nil {
		pool.Close()
		return nil, err
	}
	return pool, nil
}

// report prints the findings. It returns an error if a check failed.
func (a *app) report(found []doctor.Finding) error {
	failed := 0
	for _, f := range found {
		if f.Level == doctor.Fail {
			failed++
		}
	}
	err := a.emit(found, func(w io.Writer) {
		for _, f := range found {
			fmt.Fprintf(w, "%-4s  %s: %s\n", f.Level, f.Check, sanitize.Line(f.What))
			if f.Fix != "" {
				fmt.Fprintf(w, "      → %s\n", sanitize.Line(f.Fix))
			}
		}
	})
	if err != nil {
		return err
	}
	return findings(failed)
}
