// Package connect is the only way in which weir connects to a Postgres server: for the relay's pool, the stream, the
// migrations and every command.
//
// A connection always leads to the primary, even after a failover. It gives up on a host that stays silent. And it has
// the settings that weir's statements rely on, whatever ALTER ROLE … SET or ALTER DATABASE … SET say.
//
// Unless the user has set sslmode, a connection to another host than this one needs TLS.
//
// There is one list of settings, and one statement that makes them. A session is weir's own if the connection's
// cancel key names its process. If not, weir connects again, with a random token in the startup packet. A session that
// has started with that token is weir's own too: a gateway has passed the connection on, and only replaced the key.
//
//	its own     the settings are made once, and stay
//	any other   a pooler stands between, and lends a server session for one transaction at a time. Settings of such a session would
//	            reach the next client. So each transaction begins with the settings, and drops them when it ends
//
// Invariant: search_path is pg_catalog, pg_temp wherever weir runs a statement that leaves out a schema. So weir's rights
// never run a function or an operator that somebody has put into another schema under a name of Postgres' own.
//
// The startup packet contains only what every pooler accepts. Statement mode is refused: it has no transactions.
//
// # Another primary
//
// A server is fenced if it, or the database, has default_transaction_read_only on. weir never overrides that setting, and
// passes such a server over like a standby. Only the connection string or the role can turn it off.
//
// Each new connection learns which server it has reached, and behind a pooler each single statement does. Once one of a
// pool's has reached another server, all connections to the former one are closed, also those in use, and those that are
// tied to the pool. The same happens to the connections to a server that is found fenced. weir closes only its own end of
// them, so that needs no privilege, and no answer from a server that hangs.
//
// # The role
//
// weir works as the role that the connection string names with role=, or else as that of ALTER ROLE … SET role, or else
// as the login. So logins that expire can install a schema that a lasting role owns. weir stays with the login if only
// that may use the schema weir, and for replication.
//
// # Settings and poolers
//
// A trigger of yours on weir's tables must set its own search_path.
//
//   - If the server refuses a pooler, the pooler may not pass the reason on: its log has it.
//   - Through a pooler, Postgres plans each claim again, so a claim takes two to three times as long. With
//     default_query_exec_mode=cache_statement in the connection string, weir prepares its statements there too. If the
//     pooler ever loses one, or has an outdated one, the pool prepares no more.
package connect
