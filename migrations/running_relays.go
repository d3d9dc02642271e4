package migrations

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// lastForEarlierRelays is the last version on which relays of earlier releases may work. An upgrade from there refuses while
// one runs, and the trigger weir.refuse_earlier_release keeps them out afterwards.
const lastForEarlierRelays = 155

// ErrRelaysRun is in the error of Up and Down if relays have to be stopped first. That error names the relays.
var ErrRelaysRun = errors.New("relays are running")

// findRelaysSQL is PL/pgSQL that lists the running relays in the variable running, or leaves that NULL.
//
// A relay that names a life lock runs as long as a session holds it, even if the relay is frozen. Just after a restart
// of the server, it may have yet to reconnect. Any other relay runs as long as its row is valid (home.PresentFor).
// Release 0.1.0 has no such rows, and shows only by its stream and its leases.
var findRelaysSQL = fmt.Sprintf(`
        IF schema_version >= 8 THEN
            SELECT string_agg(format('%%s (version %%s)', r.owner, r.version), ', ' ORDER BY r.owner) INTO running
              FROM weir.relays r, jsonb_path_query_first(r.lanes, '$.*.takeover.lock ? (@ != 0)') life_lock
             WHERE EXISTS (SELECT FROM pg_locks l JOIN pg_database d ON d.oid = l.database
                            WHERE d.datname = current_database() AND l.locktype = 'advisory' AND l.mode = 'ShareLock'
                              AND l.classid = %d AND l.objid = life_lock::bigint AND l.objsubid = 2)
                OR r.seen_at > clock_timestamp() - interval '2 minutes'
                   AND (life_lock IS NULL OR r.seen_at < pg_postmaster_start_time());
        ELSIF schema_version > 0 THEN
            SELECT string_agg(name, ', ' ORDER BY name) INTO running
              FROM (SELECT 'the reader of the slot ' || c.slot AS name
                      FROM weir.checkpoints c JOIN pg_replication_slots s ON s.slot_name::text = c.slot
                     WHERE s.active AND s.database = current_database()
                     UNION
                    SELECT lease_owner FROM weir.deliveries WHERE open AND lease_expires_at > clock_timestamp()) signs;
        END IF;`, connect.LifeLockClass)

// refuseRelaysSQL returns a statement that fails if a relay runs, and the schema's version meets a condition.
func refuseRelaysSQL(condition, advice string) string {
	return fmt.Sprintf(`DO $relays$
DECLARE
    running        text;
    schema_version bigint;
BEGIN
    IF to_regclass('weir.migrations') IS NULL THEN
        RETURN;
    END IF;
    SELECT max(version_id) INTO schema_version FROM weir.migrations;
    IF schema_version %s THEN%s
    END IF;
    IF running IS NOT NULL THEN
        RAISE EXCEPTION '%s: %%. %s', running USING ERRCODE = 'object_in_use', TABLE = 'relays';
    END IF;
END
$relays$;
`, condition, findRelaysSQL, ErrRelaysRun, advice+stopAdvice)
}

const stopAdvice = " Stop them, or with Helm scale to zero (--set replicas=0, keeping the current image), and try again." +
	" Your application can keep running. A relay that was killed may count as running for two minutes"

var (
	// refuseUpgradeSQL comes before an upgrade changes anything. It runs again once the upgrade has replaced the trigger,
	// and so has locked weir.relays: no relay joins between that check and the trigger.
	refuseUpgradeSQL = refuseRelaysSQL(fmt.Sprint("<= ", lastForEarlierRelays),
		"Relays of an earlier release could bill wrongly on the new schema.")

	refuseDowngradeSQL = refuseRelaysSQL(fmt.Sprint("> ", Previous), "They need what the rollback removes.")
)

// CheckRelays returns an error with ErrRelaysRun if Up would refuse because of the relays that run. It changes nothing,
// so a program with several databases can ask each before it migrates any.
func CheckRelays(ctx context.Context, url string) error {
	return with(ctx, url, nil, func(s session) error {
		_, err := s.db.ExecContext(ctx, refuseUpgradeSQL)
		return err
	})
}

// relaysError is the error of a statement of refuseRelaysSQL.
type relaysError string

func (e relaysError) Error() string { return string(e) }
func (relaysError) Unwrap() error   { return ErrRelaysRun }

// explainRelays returns only the message of a statement that has found relays, and any other error as it is.
func explainRelays(err error) error {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if ok && pg.Code == "55006" && pg.TableName == "relays" {
		return relaysError(sanitize.Line(pg.Message))
	}
	return err
}
