package migrations

import (
	"context"
	"fmt"
)

// refuseCoordinator returns an error for a coordinator of Citus that has workers: what a producer writes there doesn't commit
// together with its rows on a worker. A schema that exists may be upgraded, so that relays can send what it still has.
func refuseCoordinator(ctx context.Context, db Queryer) error {
	var fresh bool
	err := db.QueryRow(ctx, `SELECT to_regclass('pg_catalog.pg_dist_node') IS NOT NULL AND to_regclass('weir.migrations') IS NULL`).Scan(&fresh)
	if err != nil || !fresh {
		return err
	}
	var workers string
	err = db.QueryRow(ctx, `
SELECT coalesce(string_agg(nodename || ':' || nodeport, ', ' ORDER BY groupid), '')
  FROM pg_dist_node
 WHERE groupid <> 0 AND noderole = 'primary' AND (SELECT groupid FROM pg_dist_local_group) = 0`).Scan(&workers)
	if err != nil || workers == "" {
		return err
	}
	return fmt.Errorf("this is the coordinator of a Citus cluster, where a crash could commit your rows but lose the usage "+
		"that was recorded with them. List its workers (%s) under the setting databases instead, "+
		"as examples/citus/README.md shows", workers)
}
