package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/migrations"
)

// migrateCommand returns weir migrate, which updates the schema.
func migrateCommand() *kit.Command {
	return kit.Group("migrate", "Create, upgrade or remove weir's schema", migrateUpCommand(), migrateSQLCommand(),
		migrateRolesCommand(), migrateCitusCommand(), migrateStatusCommand(), migrateDownCommand(),
		migrateRemoveCommand())
}

func migrateUpCommand() *kit.Command {
	var lockTimeout time.Duration
	var allowPublished, allowUnreadable bool
	c := &kit.Command{
		Use:   "up",
		Short: "Apply the migrations that the database lacks",
		Long: `Install or upgrade weir's schema. If somebody has dropped or changed a function, view or trigger of
weir's, or the publication weir, restore it. Several processes may run this at once: one works, and
the others wait.

The command then applies the settings usage.tables, usage.customers_query and subscriptions to the
database. They refer to your tables, so run it after your own migrations. Absent settings change
nothing. Some changes need your confirmation: to stop billing a meter, convert an attached table,
replace a view, or start or stop moving the rows of an outbox table. The command then applies no
setting, shows a preview and exits with 3.

If the schema was loaded from pg_dump --schema-only, the command makes it a new installation, with the
same attached tables. It also stores the configured meters, so that the SQL function weir.usage_so_far
works before a relay has run.

Producers keep running. If a migration can't get a lock within --lock-timeout, it stops waiting so
that it doesn't block them. It then retries for up to ten minutes. To upgrade from an earlier
release, stop its relays first: while one runs, no database is changed. If you must take steps before
the upgrade, the command shows them in a preview, and exits with 3.

With several databases it migrates all, unless --database picks one. If it fails in some, the
others are migrated all the same: run it again.`,
		Confirm: action.Unsigned,
		On:      kit.AllDatabases,
		Run: func(ctx context.Context, a *kit.App) error {
			if err := confirmUpgrade(ctx, a); err != nil {
				return err
			}
			answer := a.Action
			return kit.Each[*Upgrade]{
				Do: func(ctx context.Context, db *admin.Database) (*Upgrade, error) {
					o := migrating(a, db.Settings.Label(), lockTimeout)
					o.AllowPublished = allowPublished
					o.AllowUnreadable = allowUnreadable
					u, err := upgradeAsOwner(ctx, db, o)
					if err != nil || len(u.Lacks) > 0 || u.Newer {
						return u, err
					}
					return u, db.Settings.ExplainQuotes(u.applySettings(ctx, db, answer, lockTimeout))
				},
				Print: func(w kit.Text, u *Upgrade) {
					printUpgrade(w, u)
					if u.Token != "" {
						a.Action.Token = u.Token
						a.Offer(w, "The settings weren't applied. To do exactly this:")
					}
				},
				Findings: func(u *Upgrade) int { return len(u.Lacks) + len(u.ToConfirm) },
			}.Run(ctx, a)
		},
	}
	c.DurationVar(&lockTimeout, "lock-timeout", migrations.DefaultLockTimeout, "how long to wait for a lock; producers and relays may be blocked that long")
	c.BoolVar(&allowPublished, "allow-published", false,
		"install although an existing publication would include weir's tables; use it only if its subscribers accept new tables")
	c.BoolVar(&allowUnreadable, "allow-unreadable", false, "install although pg_dump would then fail for a role that can dump the database")
	return c
}

// migrating returns options that say what the migration of a database waits for.
func migrating(a *kit.App, label string, lockTimeout time.Duration) migrations.Options {
	told, where := "", ""
	if a.CoversAll() {
		where = label + ": "
	}
	return migrations.Options{
		LockTimeout: lockTimeout,
		Warning: func(text string) {
			fmt.Fprintln(a.Stderr, where+sanitize.Line(text))
		},
		Waiting: func(holder string) {
			a.Stderr.Say("%sWaiting for another session that is migrating: %s", where, holder)
		},
		Blocked: func(holder string) {
			if holder != told {
				a.Stderr.Say("%sA table is in use. weir stops waiting for its lock, so that other queries can run, "+
					"and then tries again. The oldest transaction: %s", where, holder)
			}
			told = holder
		},
	}
}

// upgrade applies the migrations that the database lacks, and recreates the
// publication if somebody has dropped it.
func upgrade(ctx context.Context, db *admin.Database, o migrations.Options) (*Upgrade, error) {
	url := db.Settings.Database.URL.Reveal()
	before, err := migrations.Status(ctx, url)
	if err != nil {
		return nil, err
	}
	published, err := migrations.Published(ctx, db, "weir")
	if err != nil {
		return nil, err
	}
	u := &Upgrade{Applied: []migrations.Version{}}
	if before[len(before)-1].Applied {
		if u.Restored, err = objectsToRestore(ctx, db); err != nil {
			return nil, err
		}
	}
	if err := migrations.UpWith(ctx, url, o); err != nil {
		return nil, err
	}
	if err := count.Announce(ctx, db, db.Settings.Usage.Meters); err != nil {
		return nil, err
	}
	for _, v := range before {
		if !v.Applied {
			v.Applied = true
			u.Applied = append(u.Applied, v)
		}
	}
	u.Publication = !published && len(u.Applied) == 0
	difference, err := migrations.Compare(ctx, db)
	if err != nil {
		return nil, err
	}
	u.Unknown = append([]int64{}, difference.Unknown...)
	u.Newer = difference.Newer()
	lacks, err := doctor.Lacking(ctx, db)
	u.Lacks = append([]migrations.Part{}, slices.DeleteFunc(lacks, func(p migrations.Part) bool { return !p.OfTable() })...)
	if len(u.Lacks) > 0 { // the objects wait for their tables
		u.Restored = nil
	}
	return u, err
}

// objectsToRestore names the functions, views and triggers that Up will apply to a schema of this program's version.
func objectsToRestore(ctx context.Context, db *admin.Database) (names []string, _ error) {
	difference, err := migrations.Compare(ctx, db)
	if difference.OlderObjects {
		return []string{doctor.OwnObjects}, nil
	}
	if err != nil {
		return nil, err
	}
	lacks, err := doctor.Lacking(ctx, db)
	for _, p := range lacks {
		names = append(names, doctor.Brief(p))
	}
	return names, err
}

// applySettings applies usage.tables, usage.customers_query and subscriptions, or previews them if they need a confirmation.
func (u *Upgrade) applySettings(ctx context.Context, db *admin.Database, act action.Action, wait time.Duration) error {
	s := db.Settings.Usage.Followed()
	changes, err := s.ToConfirm(ctx, db)
	if err != nil {
		return err
	}
	questions, err := db.Settings.MeterQuestions(ctx, db)
	if err != nil {
		return err
	}
	for _, q := range questions {
		u.Notes = append(u.Notes, "QUESTION: "+q.Text, "→ "+q.Fix)
	}
	outboxes, err := previewOutboxTables(ctx, db)
	if err != nil {
		return err
	}
	act.Show(changes, s.SQL()+outboxes.shown)
	if all := slices.Concat(changes, outboxes.texts); len(all) > 0 && (!act.Yes || act.Stale() != nil) {
		u.ToConfirm = all
		u.Token = act.Token
		if err := u.warnOfOutboxTables(ctx, db); err != nil {
			return err
		}
		return act.Stale()
	}
	if err := u.applyFollowed(ctx, db, len(changes) > 0, wait); err != nil {
		return err
	}
	return u.applyOutboxTables(ctx, db, outboxes)
}

// applyFollowed applies usage.tables and usage.customers_query, and notes what is wrong with them.
func (u *Upgrade) applyFollowed(ctx context.Context, db *admin.Database, confirmed bool, wait time.Duration) error {
	s := db.Settings.Usage.Followed()
	outcome, err := s.ApplyAndReport(ctx, db.Pool, confirmed, wait)
	u.Settings = outcome.Applied
	if err != nil || s.Absent() {
		return err
	}
	for _, warning := range outcome.Warnings {
		u.Notes = append(u.Notes, sanitize.Line("Warning: "+warning))
	}
	if len(u.Settings) == 0 {
		heldBack, err := s.HeldBack(ctx, db)
		u.noteUnbilled(heldBack)
		return err
	}
	faults, err := follow.ReadFaults(ctx, db)
	if err != nil {
		return err
	}
	for _, warning := range faults.Warnings {
		u.Notes = append(u.Notes, sanitize.Line("Warning: "+warning.Text), sanitize.Line("→ "+warning.Fix))
	}
	comparer := follow.Comparer{DB: db.Pool, Config: db.Settings.Usage.Comparison}
	earlierBills, err := comparer.AfterNewSettings(ctx, u.Settings)
	if err != nil {
		return err
	}
	for _, p := range earlierBills {
		u.Notes = append(u.Notes, sanitize.Line("Note: "+p.Text), "→ "+p.Fix)
	}
	problems, err := s.Problems(ctx, db)
	u.noteUnbilled(problems)
	return err
}

func (u *Upgrade) noteUnbilled(problems []problem.Case) {
	for _, p := range problems {
		u.Notes = append(u.Notes, sanitize.Line("NOT BILLED: "+p.Text), "→ "+p.Fix)
	}
}

// Upgrade says what upgrade has done, and what the schema still lacks.
type Upgrade struct {
	Applied     []migrations.Version `json:"applied"`
	Lacks       []migrations.Part    `json:"lacks"`              // parts of tables that somebody has dropped or changed
	Restored    []string             `json:"restored,omitempty"` // functions, views and triggers that differed from their source
	Notes       []string             `json:"notes,omitempty"`    // what the operator has to do next
	Publication bool                 `json:"publication_recreated"`
	Unknown     []int64              `json:"unknown"`         // migrations of a newer weir
	Newer       bool                 `json:"newer,omitempty"` // a newer weir has migrated the schema, so this one has left it alone

	Settings  []string `json:"settings,omitempty"`   // those that were applied
	ToConfirm []string `json:"to_confirm,omitempty"` // what applying them would end or replace
	Token     string   `json:"token,omitempty"`
}

func printUpgrade(w kit.Text, u *Upgrade) {
	if n := len(u.Applied); n > 0 {
		w.Say("Migrated the schema from version %d to %d.", u.Applied[0].Number-1, u.Applied[n-1].Number)
	}
	for _, note := range u.Notes {
		fmt.Fprintln(w, note)
	}
	if u.Publication {
		w.Say("Recreated the publication weir. The relay replaces its slot by itself.")
	}
	switch {
	case len(u.Unknown) > 0:
		w.Say("The schema is newer than this program, which doesn't know %s: use the version of weir that applied them.", doctor.Numbered(u.Unknown))
	case u.Newer:
		w.Say("The schema is newer than this program: another build of weir has replaced its functions. Use that build.")
	case len(u.Lacks) > 0:
		w.Say("All migrations are applied, but somebody has since dropped or changed parts of weir's tables. To restore them, " +
			"run these one at a time as the schema's owner, and then weir migrate up again:")
		for _, p := range u.Lacks {
			fmt.Fprint(w, "\n", strings.TrimRight(p.Statement, ";\n"), ";\n")
		}
	case len(u.Restored) > 0:
		w.Say("Recreated from this program's definitions: %s. Now run weir migrate roles, "+
			"since a new function or view has no grants.", strings.Join(u.Restored, ", "))
	case len(u.Applied) == 0 && !u.Publication:
		w.Say("The schema is up to date.")
	}
	for _, setting := range u.Settings {
		w.Say("Applied %s.", setting)
	}
	for _, change := range u.ToConfirm {
		w.Say("TO CONFIRM: %s", change)
	}
}

func migrateStatusCommand() *kit.Command {
	return &kit.Command{
		Use:   "status",
		Short: "List the migrations, and whether they are applied",
		On:    kit.AllDatabases,
		Run: kit.Each[[]migrations.Version]{
			Do:       readVersions,
			Print:    printVersions,
			Patience: time.Minute,
			PrintAll: func(w kit.Text, all []kit.Outcome[[]migrations.Version]) {
				kit.PrintAlike(w, all, printMissing)
			},
		}.Run,
	}
}

// readVersions returns all migrations, oldest first, and those of a newer weir that the database has.
func readVersions(ctx context.Context, db *admin.Database) ([]migrations.Version, error) {
	versions, err := migrations.Status(ctx, db.Settings.Database.URL.Reveal())
	if err != nil || !slices.ContainsFunc(versions, func(v migrations.Version) bool { return v.Applied }) {
		return versions, err
	}
	difference, err := migrations.Compare(ctx, db)
	for _, n := range difference.Unknown {
		versions = append(versions, migrations.Version{Number: n, Name: "of a newer weir", Applied: true})
	}
	return versions, err
}

func printVersions(w kit.Text, versions []migrations.Version) {
	t := w.Table("VERSION", "NAME", "STATE")
	for _, v := range versions {
		state := "missing"
		if v.Applied {
			state = "applied"
		}
		t.Row(v.Number, v.Name, state)
	}
	t.Print()
}

// printMissing sums the migrations of a database up in a line.
func printMissing(w kit.Text, versions []migrations.Version) {
	var latest int64
	missing := 0
	for _, v := range versions {
		if v.Applied {
			latest = v.Number
		} else {
			missing++
		}
	}
	w.Say("The schema is at version %d, and lacks %s.", latest, units.Plural(missing, "migration"))
}
