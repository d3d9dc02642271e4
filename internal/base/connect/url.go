package connect

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// parse parses a connection string, the same way for every kind of connection.
func parse(url string) (*pgxpool.Config, error) {
	config, err := pgxpool.ParseConfig(url)
	if unparsed, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		unparsed.ConnString = "the connection string" // the driver would hide a password only up to its first space
	}
	if err != nil {
		return nil, err
	}
	if found := attrs.FindStringSubmatch(url); found != nil && !slices.Contains([]string{"any", "read-write", "primary"}, found[1]) {
		return nil, fmt.Errorf("target_session_attrs=%s: weir writes, so it always connects to the primary. "+
			"Remove this parameter", found[1])
	}
	params := config.ConnConfig.RuntimeParams
	for _, name := range guards {
		if params[name] != "" {
			return nil, fmt.Errorf("%s: weir doesn't support this parameter, and won't connect without the protection that it "+
				"asks for. Remove the parameter", name)
		}
	}
	if params["application_name"] == "" && params["fallback_application_name"] != "" {
		params["application_name"] = params["fallback_application_name"]
	}
	for _, name := range elsewhere {
		delete(params, name)
	}
	describeStatements(config.ConnConfig)
	config.ConnConfig.ConnectTimeout = cmp.Or(config.ConnConfig.ConnectTimeout, 10*time.Second)
	config.ConnConfig.DialFunc = dialer().DialContext
	requireTLS(&config.ConnConfig.Config, url)
	return config, nil
}

// elsewhere lists parameters that libpq or other programs evaluate themselves. The driver would send them to the
// server, which doesn't know them. weir drops them: its connections already do what they ask for, or never need it.
var elsewhere = []string{
	"keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout",
	"load_balance_hosts", "fallback_application_name", "gssencmode", "gsslib", "gssdelegation", "sslcompression",
	"pgbouncer", "uselibpqcompat", "schema", "connection_limit", "pool_timeout", "socket_timeout", "statement_cache_size",
}

// guards lists libpq parameters that make a connection safer, and that weir doesn't support.
var guards = []string{"hostaddr", "requirepeer", "sslcrl", "sslcrldir", "ssl_min_protocol_version", "ssl_max_protocol_version"}

var attrs = regexp.MustCompile(`\btarget_session_attrs\s*=\s*'?([a-z-]+)`)

// sign sets application_name, so that the server's administrator knows whose connection it is.
func sign(config *pgx.ConnConfig) {
	config.RuntimeParams["application_name"] = cmp.Or(config.RuntimeParams["application_name"], "weir")
}

// dialer notices a peer that is gone without a word: a frozen host, or a load balancer that forgot the connection. The
// pool's idle connections are silent for long, and so is a slot while it is created.
func dialer() *net.Dialer {
	return &net.Dialer{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3},
		Control:         giveUp(30 * time.Second),
	}
}

// always lists the settings of every session. A role's or a database's own settings must not change which objects a
// statement means, how values are written and read, what a transaction sees, or how long it may take.
var always = map[string]string{
	// pg_temp last: unnamed, it would come first, and anybody may put tables there.
	"search_path": "pg_catalog, pg_temp",

	"client_encoding":             "UTF8",
	"DateStyle":                   "ISO, YMD",
	"IntervalStyle":               "postgres",
	"TimeZone":                    "UTC",
	"extra_float_digits":          "1",
	"bytea_output":                "hex",
	"xmlbinary":                   "base64",
	"array_nulls":                 "on",
	"standard_conforming_strings": "on",
	"backslash_quote":             "safe_encoding",
	"transform_null_equals":       "off",
	"quote_all_identifiers":       "off",

	// Fences need to see the latest commit.
	"default_transaction_isolation":  "read committed",
	"default_transaction_deferrable": "off",
	// A policy would hide rows silently; this way it causes an error.
	"row_security": "off",

	// The caller limits its waits itself, and weir needs its idle sessions. A relay adds LimitWait.
	"statement_timeout":                   "0",
	"lock_timeout":                        "0",
	"idle_in_transaction_session_timeout": "0",
	"idle_session_timeout":                "0",
	"exit_on_error":                       "off",
	"client_min_messages":                 "notice",

	// Optional style checks of PL/pgSQL would refuse the functions that migrations create.
	"plpgsql.extra_errors": "none",

	// Compiling a statement takes longer than running any of weir's.
	"jit": "off",

	// Each node of Citus has its own schema weir, and its own roles for it. Other servers ignore this.
	"citus.enable_ddl_propagation": "off",

	// A relay that is gone must not keep its locks.
	"tcp_keepalives_idle":     "30",
	"tcp_keepalives_interval": "10",
	"tcp_keepalives_count":    "3",
	"tcp_user_timeout":        "0",
}

// settings returns columns for SELECT that make the common settings and more, sorted by name. local is an SQL
// expression: whether the settings end with the transaction.
func settings(more map[string]string, version int, local string) string {
	all := maps.Clone(always)
	maps.Copy(all, more)
	if version >= 17 {
		all["transaction_timeout"] = "0"
	}
	// Behind a pooler, each transaction sends this. A call for each setting would be twice as long, and add a column each.
	list, _ := json.Marshal(all) // strings can't fail
	calls := []string{fmt.Sprintf(
		"(SELECT pg_catalog.count(pg_catalog.set_config(key, value, %s)) FROM pg_catalog.json_each_text(%s))",
		local, literal(string(list)))}
	// With any other value no trigger would fire. Only privileged roles may change it. If a role got the value from
	// somebody else and may not change it back, the server says so.
	calls = append(calls, fmt.Sprintf(`CASE WHEN pg_catalog.current_setting('session_replication_role') OPERATOR(pg_catalog.<>) 'origin' `+
		`THEN pg_catalog.set_config('session_replication_role', 'origin', %s) END`, local))
	return strings.Join(calls, ", ")
}

// common reports whether the setting is in always.
func common(name string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(always)), func(known string) bool { return strings.EqualFold(known, name) })
}

// literal quotes s so that it is correct with any standard_conforming_strings.
func literal(s string) string {
	quoted := "'" + strings.ReplaceAll(s, "'", "''") + "'"
	if strings.Contains(s, `\`) {
		return " E" + strings.ReplaceAll(quoted, `\`, `\\`)
	}
	return quoted
}

// major returns the major version from server_version: 15 from "15.18 (Debian 15.18-0+deb12u1)".
func major(version string) int {
	digits := strings.IndexFunc(version+".", func(r rune) bool { return r < '0' || r > '9' })
	n, _ := strconv.Atoi(version[:digits])
	return n
}
