package migrations

import (
	"fmt"
	"strings"
	"text/template"
	"time"

	"github.com/weir-relay/weir/internal/base/seed"
)

// Up runs the statements that this file makes, and a Script prints them. Their parts are the templates in the folder sql.

// render returns one of those templates, filled with data.
func render(name string, data any) string {
	all := must(template.New("").Funcs(template.FuncMap{"execute": execute}).ParseFS(files, "sql/*.sql"))
	var text strings.Builder
	must(0, all.ExecuteTemplate(&text, name, data))
	return text.String()
}

// execute returns PL/pgSQL that runs any number of SQL statements.
func execute(sql string) string {
	return "EXECUTE $migration$\n" + strings.TrimSpace(sql) + "\n$migration$;\n"
}

// block makes one statement of PL/pgSQL.
func block(lockTimeout time.Duration, body string) string {
	return render("block.sql", struct {
		LockTimeout int64
		Body        string
	}{lockTimeout.Milliseconds(), body})
}

// sealed returns PL/pgSQL that runs sql, and then gives the objects that sql has created their owner and privileges.
func sealed(sql string) string { return execute(sql) + render("seal.sql", nil) }

// additions returns the statements with which a step adds to the tables while producers run.
func (s step) additions(lockTimeout time.Duration) (statements []string) {
	for _, sql := range s.Additions {
		if !alone.MatchString(sql) {
			sql = block(lockTimeout, sealed(sql))
		}
		statements = append(statements, sql)
	}
	return statements
}

// additionsInTransaction returns PL/pgSQL with the same additions, for which producers wait.
func (s step) additionsInTransaction() string {
	var sql strings.Builder
	for _, addition := range s.Additions {
		sql.WriteString(concurrently.ReplaceAllString(addition, "$1") + "\n")
	}
	return fmt.Sprintf("IF installed < %d THEN\n%sEND IF;\n", s.Version, sealed(sql.String()))
}

// replacement is the last transaction of an upgrade or a rollback. It replaces the functions, views and triggers, converts
// data, removes what is no longer used, and records the version. So a database always has the objects of one version.
type replacement struct {
	Rollback     bool
	Version      int64  // that the database has afterwards
	Digest       string // of Objects; "" in a rollback
	Objects      source
	Steps        []step
	RefuseRelays string // a statement that fails if a relay runs which must not
}

// upgradeFrom returns the PL/pgSQL that ends an upgrade.
func upgradeFrom(version int64) string {
	r := replacement{Version: Latest(), Digest: digest(), Objects: currentSource().replaceable(), RefuseRelays: refuseUpgradeSQL}
	if version > 0 {
		r.Steps = stepsAfter(version)
	}
	return render("replace.sql", r)
}

// installation returns the PL/pgSQL that creates the schema, once weir.migrations exists.
func installation() string {
	var tables strings.Builder
	for _, o := range currentSource().tables() {
		tables.WriteString(o.SQL + "\n\n")
	}
	return "IF installed = 0 THEN\n" + sealed(tables.String()) + "END IF;\n" +
		upgradeFrom(0) +
		"IF installed = 0 THEN\n" + execute(seed.SQL) + "END IF;\n"
}
