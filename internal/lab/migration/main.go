// Migration writes the next migration from the edited files of migrations/schema. Run it in the
// repository's root, with the oldest version of Postgres that weir supports:
//
//	go run ./internal/lab/migration NAME        write migrations/history/NNNN_NAME.sql, if needed
//	go run ./internal/lab/migration             fail if a migration is needed
//	go run ./internal/lab/migration -overwrite  discard the edits, and take the files from the migrations
//
// Each form then formats the files, and rewrites schema.json and privileges.txt. To revise a migration
// that isn't released, delete it and generate it again.
//
// It adds tables, columns, indexes and constraints, and adds or replaces functions, views, triggers,
// defaults, checks and foreign keys. On an existing table it builds an index concurrently, and validates
// a constraint in a second step. Such a migration has no transaction, and can be repeated.
//
// It refuses other changes, such as removals, renames, new types of columns, and data, and then writes
// nothing. Write that migration by hand, and run the command again for your remaining edits.
//
// Up and Down are tried on a private server. Its tables are empty, so you must check that existing rows,
// and those of the previous release's relays, meet a new constraint.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

func main() {
	if err := run(context.Background(), strings.Join(os.Args[1:], " ")); err != nil {
		fmt.Fprintln(os.Stderr, "migration:", err)
		os.Exit(1)
	}
}

var validName = regexp.MustCompile(`^[a-z0-9_]*$`)

func run(ctx context.Context, name string) (err error) {
	if name != overwrite && !validName.MatchString(name) {
		return errors.New("pass one name of lower-case letters, digits and underscores, or " + overwrite)
	}
	if _, err := os.Stat("migrations/schema"); err != nil {
		return fmt.Errorf("run this command in the repository's root: %w", err)
	}
	server, err := postgres.Start(ctx, postgres.Options{NoFsync: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Stop()) }()
	if server.Major() != postgres.MinMajor {
		return fmt.Errorf("found Postgres %d, but the SQL must run on %d: set WEIR_POSTGRES_BIN to that version's programs",
			server.Major(), postgres.MinMajor)
	}
	if err := migrations.Up(ctx, server.URL("postgres")); err != nil {
		return err
	}
	migrated, err := connect.Open(ctx, server.URL("postgres"), 1, nil)
	if err != nil {
		return err
	}
	defer migrated.Close()
	empty, err := connect.Open(ctx, server.URL("template1"), 1, nil)
	if err != nil {
		return err
	}
	defer empty.Close()

	g := generator{dir: "migrations", next: migrations.Latest() + 1, migrated: migrated, empty: empty, out: os.Stdout}
	if err := g.generate(ctx, name); err != nil {
		return err
	}
	// Only a new build embeds the new migration.
	output, err := exec.CommandContext(ctx, "go", "test", "-vet=off", "./migrations", "-update",
		"-run", "^(TestSchemaIsWhatTheMigrationsMake|TestPrivilegesAreListed)$").CombinedOutput()
	if err != nil {
		return fmt.Errorf("rewrite schema.json and privileges.txt: %w\n%sFix that, and run this command again", err, output)
	}
	fmt.Println("schema.json and privileges.txt are up to date.")
	return nil
}
