package config

import (
	"cmp"
	"log/slog"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/redact"
)

// DSN is a database's connection string: a URL, or key=value pairs. When it is printed, only parts that can't be secret show.
// Reveal returns all of it.
type DSN string

// Reveal returns the connection string with its secrets.
func (d DSN) Reveal() string { return string(d) }

// public lists the keywords whose values may be shown. Any other value is redacted: it may be part of a password with an
// unescaped character.
var public = []string{
	"host", "hostaddr", "port", "dbname", "database", "user", "passfile", "service", "servicefile",
	"sslmode", "sslnegotiation", "sslcert", "sslkey", "sslrootcert", "sslsni", "sslcertmode", "channel_binding", "require_auth",
	"target_session_attrs", "connect_timeout", "application_name", "client_encoding", "search_path", "timezone", "options",
	"pool_max_conns", "pool_min_conns", "pool_max_conn_lifetime", "pool_max_conn_idle_time", "pool_health_check_period",
	"default_query_exec_mode", "statement_cache_capacity", "description_cache_capacity",
	"keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout", "statement_timeout",
}

// String returns the connection string without its secrets.
func (d DSN) String() string {
	if d == "" {
		return ""
	}
	if strings.Contains(string(d), "://") {
		return d.redactedURL()
	}
	pairs, ok := d.pairs()
	if !ok {
		return "(redacted: not a connection string)"
	}
	var out []string
	for _, p := range hidden(pairs) {
		out = append(out, p[0]+"="+p[1])
	}
	return strings.Join(out, " ")
}

// hidden returns the pairs with the values of all keywords that aren't public redacted. After a password, such a keyword
// is redacted too: the pair may be the rest of a password that lacks its quotes.
func hidden(pairs [][2]string) [][2]string {
	shown, afterPassword := slices.Clone(pairs), false
	for i, p := range pairs {
		if slices.Contains(public, p[0]) {
			continue
		}
		if shown[i][1] = redact.Mark; afterPassword {
			shown[i][0] = redact.Mark
		}
		afterPassword = afterPassword || strings.HasSuffix(p[0], "password")
	}
	return shown
}

// queryPairs returns the keys and values of a URL's query as they are written, in their order.
func queryPairs(u *url.URL) (pairs [][2]string) {
	for part := range strings.FieldsFuncSeq(u.RawQuery, func(r rune) bool { return r == '&' }) {
		key, value, _ := strings.Cut(part, "=")
		pairs = append(pairs, [2]string{key, value})
	}
	return pairs
}

// The characters of hosts, users and database names. A password that isn't escaped ends up in these parts.
var (
	plainHost = regexp.MustCompile(`^[A-Za-z0-9._,:\[\]%/-]*$`)
	plainName = regexp.MustCompile(`^[\pL\pN_. $-]*$`)
	keyword   = regexp.MustCompile(`^[a-z_][a-z0-9_.]*$`)
)

// shownURL returns an HTTP URL for messages: without password and query, and without a secret path.
func shownURL(address string, secretPath bool) string {
	u, err := url.Parse(address)
	switch {
	case address == "":
		return ""
	case err != nil, u.Scheme != "http" && u.Scheme != "https", u.Host == "", torn(address) != "", !plainHost.MatchString(u.Host):
		return strings.Trim(redact.Quote(address), `"`)
	case secretPath:
		return redact.Address(u)
	}
	u.RawQuery = ""
	return u.Redacted()
}

// torn returns the reserved character at which an unescaped password seems to split a URL, or "". Parts of such a password would
// be taken for host, port and database, and be shown.
func torn(address string) string {
	_, rest, _ := strings.Cut(address, "://")
	end := strings.IndexAny(rest, "/?#")
	if end < 0 {
		return twice(rest)
	}
	authority, after := rest[:end], rest[end:]
	path, query, _ := strings.Cut(after, "?")
	before, _, at := strings.Cut(query, "@")
	switch {
	case strings.Contains(after, "#"):
		return "#"
	case strings.ContainsAny(path, "@:"), at && !strings.Contains(before, "="):
		return after[:1]
	}
	return twice(authority)
}

// twice returns "@" if there is more than one: user and password end at the first.
func twice(authority string) string {
	if strings.Count(authority, "@") > 1 {
		return "@"
	}
	return ""
}

// role matches the usual names of roles.
var role = regexp.MustCompile(`^[a-z_.-]*$`)

// misplaced reports whether the user of a URL without a password may be the password.
func misplaced(user string) bool { return !role.MatchString(user) }

func (d DSN) redactedURL() string {
	u, err := url.Parse(string(d))
	switch {
	case err != nil:
		return "(redacted: not a URL)"
	case u.Scheme != "postgres" && u.Scheme != "postgresql":
		return "(redacted: not a postgres:// URL)"
	case torn(string(d)) != "" || !plainHost.MatchString(u.Host) || !plainName.MatchString(strings.TrimPrefix(u.Path, "/")) || !plainName.MatchString(u.User.Username()):
		return "(redacted: not a connection string)"
	}
	if _, both := u.User.Password(); !both && misplaced(u.User.Username()) {
		u.User = url.User(redact.Mark)
	}
	var query []string
	for _, p := range hidden(queryPairs(u)) {
		if !keyword.MatchString(p[0]) {
			return "(redacted: not a connection string)"
		}
		query = append(query, p[0]+"="+p[1])
	}
	u.RawQuery = strings.Join(query, "&")
	return u.Redacted()
}

// pair matches one key=value pair. A quoted value may contain spaces and escaped quotes.
var pair = regexp.MustCompile(`^\s*([A-Za-z_][A-Za-z0-9_.]*)\s*=\s*('(?:[^'\\]|\\.)*'|(?:[^\s'\\]|\\.)*)(?:\s+|$)`)

// pairs returns the keys and values of d. ok is false if d has another form.
func (d DSN) pairs() (pairs [][2]string, ok bool) {
	for rest := string(d); strings.TrimSpace(rest) != ""; {
		m := pair.FindStringSubmatch(rest)
		if m == nil {
			return nil, false
		}
		pairs = append(pairs, [2]string{strings.ToLower(m[1]), m[2]})
		rest = rest[len(m[0]):]
	}
	return pairs, len(pairs) > 0
}

// ports matches what follows the first colon of a URL without a user: a port, then perhaps more hosts or a path.
var ports = regexp.MustCompile(`^[0-9]*(?:[,/?#].*)?$`)

// secrets returns the parts of d that must never be shown, as far as it can tell, even if d is invalid.
func (d DSN) secrets() []string {
	text := string(d)
	if pairs, ok := d.pairs(); ok {
		var out []string
		for _, p := range pairs {
			if !slices.Contains(public, p[0]) {
				value := strings.TrimSuffix(strings.TrimPrefix(p[1], "'"), "'")
				out = append(out, value, unescaped.Replace(value))
			}
		}
		return append(out, rests(pairs)...)
	}
	_, rest, isURL := strings.Cut(text, "://")
	if !isURL {
		return []string{text} // it could be anything
	}
	var out []string
	if at := strings.LastIndexByte(rest, '@'); at >= 0 {
		if _, password, ok := strings.Cut(rest[:at], ":"); ok {
			out = append(out, password)
			if plain, err := url.PathUnescape(password); err == nil {
				out = append(out, plain)
			}
		} else if user, err := url.PathUnescape(rest[:at]); err != nil || misplaced(user) {
			out = append(out, rest[:at], user)
		}
	} else if _, port, ok := strings.Cut(rest, ":"); ok && !ports.MatchString(port) {
		out = append(out, port) // user and password, and no host
	}
	if u, err := url.Parse(text); err == nil {
		for name, values := range u.Query() {
			if !slices.Contains(public, name) {
				out = append(out, values...)
			}
		}
		out = append(out, rests(queryPairs(u))...)
	}
	return out
}

// rests returns the pairs that may be the rest of a password.
func rests(pairs [][2]string) (out []string) {
	for i, shown := range hidden(pairs) {
		if shown[0] != pairs[i][0] {
			out = append(out, pairs[i][0]+"="+pairs[i][1])
		}
	}
	return out
}

// fileKeys are the keywords that name files, the variables that replace missing ones, and what the driver tries without either.
var fileKeys = []struct{ keyword, variable, atHome string }{
	{"passfile", "PGPASSFILE", ".pgpass"},
	{"servicefile", "PGSERVICEFILE", ".pg_service.conf"},
	{"sslcert", "PGSSLCERT", ".postgresql/postgresql.crt"},
	{"sslkey", "PGSSLKEY", ".postgresql/postgresql.key"},
	{"sslrootcert", "PGSSLROOTCERT", ".postgresql/root.crt"},
}

// files returns the files that the driver reads for d and the variables in env, if they exist.
func (d DSN) files(env map[string]string) []string {
	given := map[string]string{}
	if pairs, ok := d.pairs(); ok {
		for _, p := range pairs {
			given[p[0]] = strings.Trim(p[1], "'")
		}
	} else if u, err := url.Parse(string(d)); err == nil {
		for name := range u.Query() {
			given[name] = u.Query().Get(name)
		}
	}
	var out []string
	for _, k := range fileKeys {
		if file := cmp.Or(given[k.keyword], env[k.variable]); file != "" {
			out = append(out, file)
		} else if home := env["HOME"]; home != "" {
			out = append(out, filepath.Join(home, k.atHome))
		}
	}
	return out
}

var unescaped = strings.NewReplacer(`\\`, `\`, `\'`, `'`)

// GoString returns String, so that %#v redacts too.
func (d DSN) GoString() string { return d.String() }

// LogValue returns String.
func (d DSN) LogValue() slog.Value { return slog.StringValue(d.String()) }

// MarshalText returns String.
func (d DSN) MarshalText() ([]byte, error) { return []byte(d.String()), nil }
