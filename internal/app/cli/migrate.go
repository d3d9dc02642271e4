package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/migrations"
)

// migrateCommand returns weir migrate, which updates the schema.
func (a *app) migrateCommand() *cobra.Command {
	return group("migrate", "Create, upgrade or remove weir's schema", a.migrateUpCommand(), a.migrateRolesCommand(), a.migrateCitusCommand(), a.migrateStatusCommand(), a.migrateDownCommand(), a.migrateRemoveCommand())
}

func (a *app) migrateUpCommand() *cobra.Command {
	var lockTimeout time.Duration
	var allowPublished bool
	c := &cobra.Command{
		Use:   "up",
		Short: "Apply the migrations that the database lacks",
		Long: `Apply the migrations that the database lacks, and recreate the publication weir if somebody has
dropped it. Several processes may run this at once: one works, and the others wait.

Producers and relays keep running. If a migration can't get a lock within --lock-timeout, it
stops waiting so that it doesn't block them. It then retries for up to ten minutes.

With several databases it migrates all, unless --database picks one. If it fails in some, the
others are migrated all the same: run it again.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return onEach(a, c, job[*admin.Upgrade]{
				do: func(ctx context.Context, db *admin.Database) (*admin.Upgrade, error) {
					o := a.migrating(db.Settings.Label(), lockTimeout)
					o.AllowPublished = allowPublished
					return db.Upgrade(ctx, o)
				},
				print:    printUpgrade,
				findings: func(u *admin.Upgrade) int { return len(u.Lacks) },
			})
		},
	}
	c.Flags().DurationVar(&lockTimeout, "lock-timeout", migrations.DefaultLockTimeout, "how long to wait for a lock; producers and relays may be blocked that long")
	c.Flags().BoolVar(&allowPublished, "allow-published", false,
		"install although a publication would include weir's tables; its consumers accept new tables")
	return c
}

// migrating returns options that say what the migration of a database waits for.
func (a *app) migrating(label string, lockTimeout time.Duration) migrations.Options {
	told, where := "", ""
	if a.coversAll() {
		where = label + ": "
	}
	return migrations.Options{
		LockTimeout: lockTimeout,
		Warning: func(text string) {
			fmt.Fprintln(a.stderr, where+sanitize.Line(text))
		},
		Waiting: func(holder string) {
			fmt.Fprintf(a.stderr, "%sWaiting for another session that is migrating: %s\n", where, holder)
		},
		Blocked: func(holder string) {
			if holder != told {
				fmt.Fprintf(a.stderr, "%sA table is in use; letting others pass, and trying again. The oldest transaction: %s\n", where, sanitize.Line(holder))
			}
			told = holder
		},
	}
}

func printUpgrade(w io.Writer, u *admin.Upgrade) {
	for _, v := range u.Applied {
		fmt.Fprintf(w, "Applied %d %s.\n", v.Number, v.Name)
	}
	for _, note := range u.Notes {
		fmt.Fprintln(w, note)
	}
	if u.Publication {
		fmt.Fprintln(w, "Recreated the publication weir. The relay replaces its slot by itself.")
	}
	switch {
	case len(u.Unknown) > 0:
		fmt.Fprintf(w, "The schema is newer than this program, which doesn't know %s: use the version of weir that applied them.\n", doctor.Numbered(u.Unknown))
	case len(u.Lacks) > 0:
		fmt.Fprintln(w, "All migrations are applied, but somebody has since dropped, disabled or replaced parts of the schema. To restore them, run these one at a time as the schema's owner:")
		for _, p := range u.Lacks {
			fmt.Fprintf(w, "\n%s;\n", strings.TrimRight(p.Statement, ";\n"))
		}
	case len(u.Applied) == 0 && !u.Publication:
		fmt.Fprintln(w, "The schema is up to date.")
	}
}

func (a *app) migrateStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "List the migrations, and whether they are applied",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return onEach(a, c, job[[]migrations.Version]{
				do:    func(ctx context.Context, db *admin.Database) ([]migrations.Version, error) { return db.Migrations(ctx) },
				print: printVersions, patience: time.Minute,
				printAll: func(w io.Writer, all []outcome[[]migrations.Version]) { printAlike(w, all, printMissing) },
			})
		},
	}
}

func printVersions(w io.Writer, versions []migrations.Version) {
	var rows [][]string
	for _, v := range versions {
		state := "missing"
		if v.Applied {
			state = "applied"
		}
		rows = append(rows, []string{fmt.Sprint(v.Number), v.Name, state})
	}
	table(w, []string{"VERSION", "NAME", "STATE"}, rows)
}

// printMissing sums the migrations of a database up in a line.
func printMissing(w io.Writer, versions []migrations.Version) {
	var latest int64
	missing := 0
	for _, v := range versions {
		if v.Applied {
			latest = v.Number
		} else {
			missing++
		}
	}
	fmt.Fprintf(w, "The schema is at version %d, and lacks %s.\n", latest, units.Plural(missing, "migration"))
}

func (a *app) migrateDownCommand() *cobra.Command {
	var f fence
	c := &cobra.Command{
		Use:   "down",
		Short: "Undo the latest migration, and delete the data in its tables",
		Long: `Undo the latest migration, and delete the data in its tables. Unsent items in those tables are
never sent.

The preview shows the migration and prints a token. --yes --token undoes exactly that one. To
remove all of weir, use weir migrate remove.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := f.confirmed("migrate down"); err != nil {
				return err
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				d, err := db.Downgrade(ctx, f.token)
				if err != nil {
					return err
				}
				return a.emit(d, func(w io.Writer) {
					switch {
					case d.Migration == nil:
						fmt.Fprintln(w, "No migration is applied: there is nothing to undo.")
					case d.Undone:
						fmt.Fprintf(w, "Undid %d %s.\n", d.Migration.Number, d.Migration.Name)
						if d.Migration.Number == 1 {
							fmt.Fprintln(w, "If there is a replication slot, it still makes the server keep WAL. To drop it: weir slot drop")
						}
					default:
						fmt.Fprintf(w, "Would undo %d %s and delete the data in its tables, in %v.\n", d.Migration.Number, d.Migration.Name, a.loaded.Database.URL)
						if len(d.Deletes) > 0 {
							fmt.Fprintf(w, "That deletes the rows of %s. Without them, weir may lose usage or bill it twice.\n", strings.Join(d.Deletes, ", "))
						}
						fmt.Fprintf(w, "Nothing was changed. To do exactly this:\n  %s\n", a.again(d.Token, &f))
					}
				})
			})
		},
	}
	f.flags(c.Flags())
	return c
}
