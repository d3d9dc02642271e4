package server

// AsLogin returns an SQL expression that evaluates another one as the role that has logged in. That one must read only
// the catalog. The rest of the statement has the session's usual role.
//
// Postgres lets a role see and signal the sessions that have logged in as that role. So with role= in the connection
// string, a relay would see nothing of the other relays' sessions, nor of its own.
func AsLogin(expression string) string {
	// CASE and OFFSET 0 fix the order: remember the role, leave it, evaluate, and return to it.
	return `(
SELECT CASE WHEN set_config('role', usual, true) IS NOT NULL THEN result END
  FROM (SELECT usual, CASE WHEN set_config('role', 'none', true) IS NOT NULL THEN ` + expression + ` END AS result
          FROM (SELECT current_setting('role') AS usual OFFSET 0) remembered
        OFFSET 0) evaluated)`
}
