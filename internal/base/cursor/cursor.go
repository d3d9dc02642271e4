// Package cursor has what the cursors of raw usage and of subscriptions share.
//
// A cursor is a snapshot in a row of weir.cursors or weir.subscriptions, in the columns snapshot and copied. Each row
// that it reads has the id of its transaction in the column xact. A pass reads the rows of the transactions that have
// ended since that snapshot, and stores a later one in the same transaction.
//
// That only works while the cursor's transaction ids are this server's. A promoted standby, a restored backup and
// pg_upgrade go on with the ids. After a dump or pg_resetwal -x, ids that the cursor has passed are given out again.
package cursor

// Settings begins each pass. A relay that freezes in one loses its lock, so that another relay goes on. A commit that
// isn't durable could be lost in a crash after its items were sent. The planner is an ordinary one that prefers indexes.
const Settings = `
SET LOCAL lock_timeout = '2s';
SET LOCAL idle_in_transaction_session_timeout = '30s';
SET LOCAL synchronous_commit = on;
SET LOCAL plan_cache_mode = auto;
SET LOCAL enable_seqscan = off;
SET LOCAL jit = off;
SET LOCAL enable_hashjoin = on;
SET LOCAL seq_page_cost = 1;
SET LOCAL random_page_cost = 1.1;
SET LOCAL cpu_index_tuple_cost = 0.005;`

// State says whether a cursor fits the server's transaction ids.
type State string

const (
	// Fits means that the cursor may move.
	Fits State = "fits"
	// Rewound means that the ids went backwards, and that triggers record the rows that get ids which the cursor has
	// passed. The cursor fits again when the server's ids reach it.
	Rewound State = "rewound"
	// Copied means that the ids of the rows mean nothing here. A person has to say from where to go on.
	Copied State = "copied"
)

// Ahead is the condition that a cursor has passed ids that the server hasn't given out. To keep such a cursor Copied when
// the ids catch up, update its row without changing its time: Postgres then computes the column copied as true.
const Ahead = `pg_snapshot_xmax(snapshot) > pg_snapshot_xmax(pg_current_snapshot())`

// StateSQL returns the expression for the State of a cursor. view is SQL for the name of its view in the schema weir.
func StateSQL(view string) string {
	return `
CASE WHEN copied THEN 'copied'
     WHEN NOT ` + Ahead + ` THEN 'fits'
     WHEN ` + view + ` IN (SELECT split_part(encode(tgargs, 'escape'), E'\\000', 1)
                             FROM pg_trigger WHERE starts_with(tgname, 'weir_copied_') AND tgenabled IN ('O', 'A')) THEN 'rewound'
     ELSE 'copied' END`
}

// ForeignSQL returns the condition that a relation has a row of a transaction that hasn't happened. No pass finds that
// row until the server gets to its id, which may take years. The test for '0' lets a partial index serve.
func ForeignSQL(relation string) string {
	return `(SELECT xact FROM ` + relation + ` WHERE xact > '0' AND xact >= pg_snapshot_xmax(pg_current_snapshot()) ORDER BY xact LIMIT 1) IS NOT NULL`
}
