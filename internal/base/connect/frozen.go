package connect

import (
	"fmt"
	"time"
)

// A process that is frozen keeps its connections, since its kernel answers the server's keepalives. So only a time limit
// ends its transactions, which hold locks and keep vacuum from removing rows. The limits are on the time for which the
// server waits for the client. A statement may take as long as it needs. Where these limits don't apply, as to a result on
// a Unix socket, other relays end the session.
const (
	// BriefWait is the limit for a relay's transactions, which wait for nothing but the server.
	BriefWait = 30 * time.Second
	// LongWait is the limit for a transaction that waits for another database, or for a browser.
	LongWait = 15 * time.Minute
)

// LimitWait adds the settings with which the server ends a session that makes it wait for longer than limit: for the
// next statement of a transaction, or to take more rows of a result. It returns settings.
func LimitWait(settings map[string]string, limit time.Duration) map[string]string {
	settings["idle_in_transaction_session_timeout"] = fmt.Sprint(limit.Milliseconds())
	settings["tcp_user_timeout"] = fmt.Sprint(limit.Milliseconds())
	return settings
}

// LimitWaitSQL returns the statement that sets such a limit for one transaction.
func LimitWaitSQL(limit time.Duration) string {
	return fmt.Sprintf(`SELECT pg_catalog.set_config('idle_in_transaction_session_timeout', '%[1]d', true), `+
		`pg_catalog.set_config('tcp_user_timeout', '%[1]d', true)`, limit.Milliseconds())
}
