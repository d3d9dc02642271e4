package floor

// Tables is where the floor finds its items.
type Tables struct {
	Create string // the SQL that prepares a database

	backlogSQL, claimSQL, settleSQL string
}

// Drop undoes Create.
const Drop = `DO $$ BEGIN DROP PUBLICATION IF EXISTS weir_floor; DROP SCHEMA IF EXISTS weir_floor CASCADE; END $$`

// Bare is a table with one index, no constraint and no trigger: the bound of weir's design. Producers insert the payload
// alone.
var Bare = Tables{
	Create: `DO $$ BEGIN
CREATE SCHEMA weir_floor;
CREATE TABLE weir_floor.items (
    id          bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    token       bigint NOT NULL DEFAULT 0,
    claimed_at  timestamptz,
    inserted_by xid8 NOT NULL DEFAULT pg_current_xact_id(), -- for the time of the commit
    done        boolean NOT NULL DEFAULT false,
    payload     jsonb NOT NULL
) WITH (fillfactor = 40);
CREATE PUBLICATION weir_floor FOR TABLE weir_floor.items (id) WITH (publish = 'insert');
END $$`,
	backlogSQL: `SELECT id FROM weir_floor.items WHERE token = 0 ORDER BY id`,
	claimSQL:   `UPDATE weir_floor.items SET token = 1, claimed_at = clock_timestamp() WHERE id = ANY ($1) AND token = 0 RETURNING id, payload`,
	settleSQL:  `UPDATE weir_floor.items SET done = true WHERE id = ANY ($1) AND token = 1`,
}

// Weirs is the tables of a migrated database, with the least statements that their rules allow: the bound of any relay
// that keeps weir's schema.
var Weirs = Tables{
	Create:     `CREATE PUBLICATION weir_floor FOR TABLE weir.deliveries (id) WITH (publish = 'insert')`,
	backlogSQL: `SELECT id FROM weir.deliveries WHERE open ORDER BY id`,
	claimSQL: `
UPDATE weir.deliveries d
   SET state = 'leased', from_state = state, attempts = 1, lease_token = 1, first_attempt_at = now(), lease_owner = 'floor',
       lease_expires_at = now()
 WHERE id = ANY ($1) AND state = 'pending'
RETURNING id, (SELECT payload FROM weir.outbox o WHERE o.id = d.id)`,
	settleSQL: `
UPDATE weir.deliveries
   SET state = 'accepted', from_state = state, accepted_at = now(), lease_owner = NULL, lease_expires_at = NULL
 WHERE id = ANY ($1) AND lease_token = 1`,
}
