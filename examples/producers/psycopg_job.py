# With psycopg: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.
# Connect with autocommit=True. Otherwise an earlier query has begun a transaction, and this block doesn't commit it.

from psycopg.types.json import Jsonb

def finish(conn, tenant, job_id, payload):
    with conn.transaction():
        conn.execute("UPDATE jobs SET done = true WHERE id = %s", [job_id])
        conn.execute("SELECT weir.enqueue(%s, %s, 'live', '1', %s)", [tenant, f"job:{job_id}", Jsonb(payload)])
