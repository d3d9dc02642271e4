package pgerr

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// From adds to a connection error of Postgres the name of the setting that holds the connection string, for Fix. The
// default is database.url.
func From(setting string, err error) error {
	if err == nil || setting == "" {
		return err
	}
	return &fromError{err, setting}
}

// fromError is an error of a connection whose connection string comes from setting.
type fromError struct {
	error
	setting string
}

func (e *fromError) Unwrap() error { return e.error }

// unanswered returns what to do if a connection failed without an error from the server.
func unanswered(err error) string {
	var name *net.DNSError
	var dial *net.OpError
	var expired x509.CertificateInvalidError
	var stranger x509.UnknownAuthorityError
	var other x509.HostnameError
	switch {
	case errors.As(err, &expired) && expired.Reason == x509.Expired:
		return "the server's certificate has expired, or this machine's clock is wrong: renew the certificate"
	case errors.As(err, &stranger):
		return "this machine doesn't trust the authority (CA) that signed the server's certificate: " +
			"add sslrootcert=FILE to {setting}, with that authority's certificate"
	case errors.As(err, &other):
		return "the server's certificate is for another host name: use that name in {setting}"
	case declinedTLS(err):
		return "the server offers no TLS, so weir hasn't sent it the password: turn on ssl at the server or the pooler; " +
			"or, only if you trust the network between, add sslmode=disable to {setting}"
	case errors.As(err, &name):
		return "no address is known for the host: correct its name in {setting}, or fix the DNS"
	case errors.As(err, &dial) && dial.Op == "dial":
		return "check that the server runs, and that {setting} has its address (weir config show says where the value comes " +
			"from). If the server has stopped, its log says why, such as a full disk"
	case errors.Is(err, context.DeadlineExceeded):
		return "the connection was accepted, but nothing responds. First check that Postgres runs and doesn't hang. " +
			"If a pooler is in between, it may be paused or have no server connection left: run SHOW POOLS in its console, " +
			"and then RESUME it or raise its pool size"
	}
	return ""
}

// declinedTLS reports whether a server has declined TLS, and there was no attempt without. The driver's error has no type.
func declinedTLS(err error) bool {
	failed, ok := errors.AsType[*pgconn.ConnectError](err)
	if !ok || !strings.Contains(failed.Error(), "server refused TLS connection") {
		return false
	}
	plain := func(way *pgconn.FallbackConfig) bool { return way.TLSConfig == nil }
	return !slices.ContainsFunc(failed.Config.Fallbacks, plain)
}

// fill replaces the placeholders of a fix, so that it can be pasted: it names the role that was refused.
func fill(fix string, err error) string {
	setting, role, database := "database.url", "…", "…"
	if from, ok := errors.AsType[*fromError](err); ok {
		setting = from.setting
	}
	if connecting, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		role, database = quote(connecting.Config.User), quote(connecting.Config.Database)
	}
	return strings.NewReplacer("{setting}", setting, "{role}", role, "{database}", database).Replace(fix)
}

// quote quotes a name if a statement needs it quoted.
func quote(name string) string {
	if name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz_0123456789") == "" && (name[0] > '9' || name[0] < '0') {
		return name
	}
	return pgx.Identifier{name}.Sanitize()
}

// Connecting reports whether err is the failure to open a connection, for whatever reason.
func Connecting(err error) bool {
	_, ok := errors.AsType[*pgconn.ConnectError](err)
	return ok
}

// Disconnected reports whether the server or a pooler says that the connection is lost, or that the server is stopping
// or starting.
func Disconnected(err error) bool { return Is(err, "08", "57P", waitedTooLong) }

// waitedTooLong is the SQLSTATE of a session that the server has ended because its transaction was idle.
const waitedTooLong = "25P03"

// poolerSays reports whether err is a pooler's, and has one of the phrases. PgBouncer has one SQLSTATE for all its errors,
// and for those of the server that it passes on during a login.
func poolerSays(err error, phrases ...string) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	has := func(phrase string) bool { return strings.Contains(pg.Message, phrase) }
	return ok && pg.Code == "08P01" && slices.ContainsFunc(phrases, has)
}

// NoConnectionLeft reports whether a limit of connections is reached, at the server or at a pooler.
func NoConnectionLeft(err error) bool {
	return Is(err, "53300") ||
		poolerSays(err, "too many connections", "too many clients", "remaining connection slots", "no more connections")
}

// ServerFull is NoConnectionLeft for a direct connection and a limit that holds for other roles too.
func ServerFull(err error) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pg.Code == "53300" && pg.Routine != "InitializeSessionUserId"
}

// poolerFix returns what to do about a pooler's refusal, or "".
func poolerFix(err error) string {
	switch {
	case poolerSays(err, "no more connections"):
		return "the pooler has no connection left: raise the limit that it names, or close connections"
	case Is(err, "08P01") && NoConnectionLeft(err):
		return "the server has no connection left for the pooler: raise max_connections, or the CONNECTION LIMIT that the error names"
	case poolerSays(err, "server login has been failing"):
		return "the pooler can't log in at the server: the pooler's log says why"
	}
	return ""
}
