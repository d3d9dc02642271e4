# With psycopg: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.
# Without autocommit, any earlier query has begun a transaction, and the block is only a savepoint in it. So the last
# line commits. Delete that line if the caller has a transaction block of its own, or commits later.

from psycopg.types.json import Jsonb

def finish(conn, tenant, job_id, payload):
    with conn.transaction():
        conn.execute("UPDATE jobs SET done = true WHERE id = %s", [job_id])
        conn.execute("SELECT weir.enqueue(%s, %s, 'live', payload => %s)", [tenant, f"job:{job_id}", Jsonb(payload)])
    conn.commit()
