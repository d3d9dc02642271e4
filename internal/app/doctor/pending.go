package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// need is what weir needs of one setting of the server.
type need struct {
	setting string
	stream  bool // only the stream needs it
	met     func(value string) bool
	harm    string // what happens if it isn't met
}

// settingNeeds lists them, for a server that has so many replication slots, and decodes on demand or not.
func settingNeeds(slots int64, onDemand bool) []need {
	const refuses = "the relay can't read the WAL, and a server that has a logical slot refuses to start"
	return []need{
		{"wal_level", true, func(v string) bool { return decodes(v, onDemand) }, refuses},
		{"max_replication_slots", true, atLeast(max(slots, 1)), "a server with more slots than that refuses to start, and the relay needs one"},
		{"max_wal_senders", true, atLeast(1), "the relay can't read the WAL"},
		{"autovacuum", false, enabled, "weir's tables grow with every delivery"},
		{"track_counts", false, enabled, "autovacuum stops, and weir's tables grow with every delivery"},
		{"synchronous_commit", false, enabled, "a crash may lose the latest commits, even of items that were already sent"},
		{"fsync", false, enabled, "a crash of the machine may corrupt the database"},
		{"full_page_writes", false, enabled, "a crash of the machine may corrupt the database"},
	}
}

func atLeast(least int64) func(string) bool {
	return func(value string) bool {
		n, err := strconv.ParseInt(value, 0, 64)
		return err != nil || n >= least
	}
}

// enabled reports whether value is none of the ways in which Postgres spells off.
func enabled(value string) bool {
	return !slices.Contains([]string{"off", "of", "false", "fals", "fal", "fa", "f", "no", "n", "0"}, strings.ToLower(value))
}

// configured is a setting that the configuration files decide: neither the command line nor a role overrides it.
type configured struct {
	Name, Value string
	Restart     bool    // a change takes a restart, not a reload
	Pending     bool    // the server has read a change, and waits for the restart
	Next        *string // the value in the files, or the default; nil if the role may not read them
}

const configuredSQL = `
SELECT s.name, s.setting, s.context = 'postmaster', s.pending_restart, %s
  FROM pg_settings s
 WHERE s.name = ANY ($1)
   AND s.source IN ('default', 'configuration file')
 ORDER BY s.name`

const nextValueSQL = `coalesce((SELECT f.setting FROM pg_file_settings f WHERE lower(f.name) = s.name ORDER BY f.seqno DESC LIMIT 1), s.boot_val)`

// pending checks the values that the server's settings will have after its next reload or restart. It only warns,
// since everything works until then.
func (d *Doctor) pending(ctx context.Context) {
	const check = "pending settings"
	var slots int64
	var readable, onDemand bool
	var role string
	err := d.db.QueryRow(ctx, `
SELECT (SELECT count(*) FROM pg_replication_slots), quote_ident(current_user), `+onDemandSQL+`,
       has_table_privilege('pg_file_settings', 'SELECT') AND has_function_privilege('pg_show_all_file_settings()', 'EXECUTE')`).
		Scan(&slots, &role, &onDemand, &readable)
	if d.failed(check, err) {
		return
	}
	needed := map[string]need{}
	for _, n := range settingNeeds(slots, onDemand) {
		if !n.stream || d.Config.Replication.Enabled {
			needed[n.setting] = n
		}
	}
	next := nextValueSQL
	if !readable {
		next = "NULL::text"
		d.add(check, Note, "run weir doctor as a superuser before you reload or restart the server",
			"role %s may not read pg_file_settings, so it sees a change of the server's configuration only after a reload", role)
	}
	settings, err := fetch.Structs[configured](ctx, d.db, "read settings", fmt.Sprintf(configuredSQL, next),
		slices.Collect(maps.Keys(needed)))
	if d.failed(check, err) {
		return
	}
	for _, s := range settings {
		n, when := needed[s.Name], "reload"
		if s.Restart {
			when = "restart"
		}
		keep := fmt.Sprintf("to keep the current value, run ALTER SYSTEM SET %s = '%s'", s.Name, s.Value)
		switch {
		case !n.met(s.Value): // no change makes it worse
		case s.Next != nil && !n.met(*s.Next):
			d.add(check, Warn, keep, "%s changes from %s to %s with the server's next %s: then %s", s.Name, s.Value, *s.Next, when, n.harm)
		case s.Next == nil && s.Pending && s.Name == "wal_level" && !onDemand: // every other level is lower
			d.add(check, Warn, keep, "wal_level is lowered with the server's next restart: then %s", n.harm)
		case s.Next == nil && s.Pending:
			d.add(check, Warn, "check the new value in the server's configuration",
				"%s changes from %s with the server's next restart: if the new value is too low, %s", s.Name, s.Value, n.harm)
		}
	}
}
