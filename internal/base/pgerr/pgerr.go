// Package pgerr explains Postgres errors: with the server's own DETAIL and HINT, and with what to do next.
package pgerr

import (
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// fixes lists what to do about Postgres errors, by SQLSTATE or its class. If one SQLSTATE has several causes, the
// server's routine tells them apart, since messages are translated. The first match counts.
var fixes = []struct{ state, routine, fix string }{
	{"", replicaIdentity, "a publication, or the replica identity of the table, forbids updates: weir doctor names the cause, " +
		"and the statement that fixes it"},
	{"3F000", "", "the schema weir doesn't exist: run weir migrate up, which creates it. If the schema was renamed, " +
		"that command says how to rename it back"},
	{"42P01", "", "the schema weir is missing or old: run weir migrate up"},
	{"42703", "", "the schema weir has another version than this program: weir migrate status shows both. If the schema is older, run weir migrate up"},
	{"42883", "", "the schema weir is older than this program: run weir migrate up"},
	{noSuchStatement, "", unkeptStatement},
	{duplicateStatement, "", unkeptStatement},
	{"0A000", checksCachedPlan, changedResult},
	{"42501", "CheckMyDatabase", "GRANT CONNECT ON DATABASE {database} TO {role}"},
	{"42501", "InitPostgres", "ALTER ROLE {role} REPLICATION, or on a managed server GRANT it the replication role " +
		"(rds_replication, azure_replication …). A separate role is safer: CREATE ROLE weir_stream LOGIN REPLICATION PASSWORD " +
		"'…', and use it in database.replication_url"},
	{"42501", "set_config_option", unfired},
	{"42501", "set_config_with_handle", unfired}, // since Postgres 16
	{"42501", "", "the role lacks a privilege. To change items or lanes, connect as a member of weir_operator. " +
		"For a relay's role, GRANT this privilege and any other that weir doctor lists as missing. " +
		"For your application's role, see docs/operate/roles.md"},
	{"28P01", "", "the password is wrong or has expired (the server doesn't say which): " +
		"correct the user and password in {setting}, or ALTER ROLE {role} VALID UNTIL 'infinity'"},
	{"28000", "InitializeSessionUserId", "ALTER ROLE {role} LOGIN, or correct {setting} if there is no such role"},
	{"28", "", "the server refuses this role or address: correct {setting}, or let role {role} into database {database} in pg_hba.conf"},
	{"3D000", "", "correct the database in {setting}: no database has this name"},
	{"53100", "", "the server's disk is full: free some space. weir slot status shows how much WAL the server keeps for " +
		"weir's replication slot"},
	{"53300", "CheckMyDatabase",
		"the database has a limit of its own: ALTER DATABASE {database} CONNECTION LIMIT -1, or set a higher limit"},
	{"53300", "InitializeSessionUserId",
		"the role has a limit of its own: ALTER ROLE {role} CONNECTION LIMIT -1, or set a higher limit"},
	{"53300", "", "the server has no connection left: raise max_connections, or close connections"},
	{"55000", "CheckMyDatabase", "the database accepts no connections. Connect to another database, " +
		"and run ALTER DATABASE {database} ALLOW_CONNECTIONS true"},
	{"57P03", "", "the server is starting or stopping: try again in a moment; if it lasts, read the server's log: a full disk keeps it from starting"},
	{"54000", "GetNewTransactionId", wraparound},
	{"54000", "GetNewMultiXactId", wraparound},
	{"25006", "", "this is a standby or a read-only session: connect to the primary"},
	{waitedTooLong, "", "weir's process was idle in a transaction for too long, so the server ended the session: " +
		"check whether the process was frozen, or short of CPU"},
	{"55006", "", "the slot or other object is in use: first stop the relay that uses it"},
	{"55P03", "",
		"another transaction holds a lock that weir needs: wait for that transaction, or end it. " +
			"If weir doctor doesn't name the transaction, look for it in pg_locks and pg_stat_activity"},
	{"23", "", "a constraint refuses a row that weir writes. If you have added that constraint, correct or drop it"},
	{"P0", "", "a trigger or function refuses what weir writes. If it is one of your own, correct or drop it"},
}

const wraparound = "the server has run out of transaction ids: weir doctor names the database to vacuum"

// unfired is what to do if the role may not set session_replication_role, the only privileged setting that weir sets.
const unfired = "session_replication_role is set so that triggers don't fire, and weir may not change it. As a superuser, " +
	"run ALTER DATABASE {database} RESET session_replication_role, " +
	"and ALTER ROLE {role} RESET session_replication_role"

// rowSecurity is the server's routine that reports a policy that would hide rows. The SQLSTATE is the same as for a
// missing privilege.
const rowSecurity = "check_enable_rls"

// IsRowSecurity reports whether Postgres has refused a query because a policy applies to it. On weir's connections it
// does so for any policy, even one that allows every row.
func IsRowSecurity(err error) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pg.Routine == rowSecurity
}

// Fix returns what to do about err: from the error itself if it knows, otherwise from the list of Postgres and
// connection errors; "" if nothing is known.
func Fix(err error) string {
	var known interface{ Fix() string }
	if errors.As(err, &known) {
		return known.Fix()
	}
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		if Connecting(err) {
			return fill(unanswered(err), err)
		}
		return ""
	}
	if fix := poolerFix(err); fix != "" {
		return fix
	}
	if IsRowSecurity(err) {
		return "row security would hide rows from weir. If the table is yours, ALTER ROLE … BYPASSRLS for the owner of the " +
			"view or function that reads it. If the table is weir's, ALTER TABLE … NO FORCE and DISABLE ROW LEVEL SECURITY, " +
			"or give BYPASSRLS to the relay's role"
	}
	if pg.Code == "53300" && strings.Contains(pg.Message, "max_wal_senders") { // the routine is that of max_connections
		return "raise max_wal_senders and restart the server, or stop another replication client"
	}
	// weir's functions come with its schema. What they miss is the application's, whose queries they run.
	if Is(err, "3F000", "42P01", "42703", "42883") && pg.InternalQuery != "" && !strings.Contains(pg.Message, "weir") {
		return "one of your queries or views uses a table, column or function that was renamed or dropped. " +
			"Correct the one that weir doctor names, and run weir migrate up"
	}
	for _, m := range fixes {
		if strings.HasPrefix(pg.Code, m.state) && (m.routine == "" || m.routine == pg.Routine) {
			return fill(m.fix, err)
		}
	}
	return ""
}

// Kind returns the SQLSTATE and message, to tell new errors from repeated ones; "" if err isn't the server's.
func Kind(err error) string {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pg.Code + " " + pg.Message
	}
	return ""
}

// maxWords limits the length of DETAIL and of HINT.
const maxWords = 300

// Attrs returns the server's details and the fix as attributes of a log message.
func Attrs(err error) []any {
	var attrs []any
	add := func(name, value string) {
		if value != "" {
			attrs = append(attrs, name, short(value))
		}
	}
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		add("detail", pg.Detail)
		add("hint", pg.Hint)
		add("constraint", pg.ConstraintName)
		add("where", pg.Where)
	}
	add("fix", Fix(err))
	return attrs
}

// lines joins the lines of an error that lists every address it has tried.
var lines = strings.NewReplacer(":\n\t", ": ", "\n\t", "; ", "\n", "; ")

// Text returns err with the server's DETAIL and HINT, on one line.
func Text(err error) string {
	var text strings.Builder
	text.WriteString(lines.Replace(err.Error()))
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		for _, more := range []struct{ name, words string }{{"DETAIL", pg.Detail}, {"HINT", pg.Hint}, {"WHERE", pg.Where}} {
			if more.words != "" {
				text.WriteString("; " + more.name + ": " + short(more.words))
			}
		}
	}
	return text.String()
}

func short(s string) string {
	s = strings.Join(strings.Fields(s), " ")
	if r := []rune(s); len(r) > maxWords {
		return string(r[:maxWords]) + "…"
	}
	return s
}

// Missing reports whether err is a missing privilege, not a policy that hides rows.
func Missing(err error) bool { return Is(err, "42501") && !IsRowSecurity(err) }

// replicaIdentity is the server's routine that fails if the log couldn't identify an updated row.
const replicaIdentity = "CheckCmdReplicaIdentity"

// Unpublishable reports whether a publication, or the table's replica identity, forbids the update.
func Unpublishable(err error) bool {
	var pg *pgconn.PgError
	return errors.As(err, &pg) && pg.Routine == replicaIdentity
}

// State returns the SQLSTATE of an error, or "" if it isn't the server's.
func State(err error) string {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pg.Code
	}
	return ""
}

// Is reports whether an error has one of the SQLSTATEs. Two characters stand for their whole class.
func Is(err error, states ...string) bool {
	return slices.ContainsFunc(states, func(state string) bool { return strings.HasPrefix(State(err), state) })
}

// Locked returns the error of a lock that wasn't available, for a caller that has only tried the lock in order to keep
// that error out of the server's log.
func Locked(message string) error {
	return &pgconn.PgError{Severity: "ERROR", SeverityUnlocalized: "ERROR", Code: "55P03", Message: message}
}
