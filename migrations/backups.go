package migrations

import (
	"context"
	_ "embed" // backups.sql
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// pg_dump fails at the first table that its role can't read, and weir opens its tables to no role by itself.

//go:embed backups.sql
var dumpersSQL string

// dumper is a role that can dump the application's tables, and not weir's.
type dumper struct {
	Name      string // quoted
	Inherits  bool   // it has the privileges of the roles that it is granted
	Writes    bool   // it is an application's or an owner's, and may well run no backups
	HasReader bool   // the server has the role weir_reader
}

// checkBackups refuses a first installation that would break the dumps of a role which only reads. Of one that
// writes, it only warns. An upgrade breaks no dump, so it only warns of readers whose dumps fail already.
func checkBackups(ctx context.Context, db Queryer, o Options) error {
	if o.AllowUnreadable {
		return nil
	}
	version, err := installed(ctx, db)
	if err != nil || version >= Latest() {
		return err
	}
	all, err := fetch.Structs[dumper](ctx, db, "look for roles that can dump the database", dumpersSQL)
	if err != nil {
		return err
	}
	var refused, warned []dumper
	for _, d := range all {
		switch {
		case version == 0 && !d.Writes:
			refused = append(refused, d)
		case version == 0, !d.Writes:
			warned = append(warned, d)
		}
	}
	if len(refused) > 0 {
		names, statements := readerGrant(refused)
		return fmt.Errorf("nothing was changed, because pg_dump would then fail for %s, "+
			"which can dump this database today but couldn't read weir's new tables."+
			"\nTo back up weir's tables too, run this as an administrator:\n  %s\nThen run weir migrate up again, and weir migrate roles. "+
			"If no backup runs as that role, or your backup uses --exclude-schema=weir, add --allow-unreadable instead",
			names, strings.Join(statements, "\n  "))
	}
	if len(warned) > 0 && o.Warning != nil {
		names, statements := readerGrant(warned)
		o.Warning(fmt.Sprintf("pg_dump can't read the schema weir as %s. If your backups run as that role, "+
			"run these statements, and then weir migrate roles: %s", names, strings.Join(statements, " ")))
	}
	return nil
}

// readerGrant returns the names of the roles, and the statements that make them readers of weir.
func readerGrant(roles []dumper) (names string, statements []string) {
	if !roles[0].HasReader {
		statements = append(statements, "CREATE ROLE weir_reader;")
	}
	var all []string
	for _, d := range roles {
		all = append(all, d.Name)
		if !d.Inherits {
			statements = append(statements, "ALTER ROLE "+d.Name+" INHERIT;")
		}
	}
	names = strings.Join(all, ", ")
	return names, append(statements, "GRANT weir_reader TO "+names+";")
}
