# With psycopg: marks a job as done and records its tokens, in one transaction.
# See docs/billing/application.md. usage is a map such as
# {"model": "large", "input": 1200, "output": 300, "cached": 800, "at": "2026-03-01T14:00:00Z"}
#
# Without autocommit, any earlier query has begun a transaction, and the block is only a savepoint in it. So the last
# line commits. Delete that line if the caller has a transaction block of its own, or commits later.

def finish(conn, account_id, job_id, usage):
    with conn.transaction():
        conn.execute("UPDATE jobs SET done = true WHERE id = %s", [job_id])
        for kind in ("input", "output", "cached"):
            if not usage.get(kind):
                continue  # no usage needs no event
            conn.execute(
                "SELECT weir.record_usage(%s, %s, %s::numeric, event_id => %s, at => %s, source => 'jobs')",
                [str(account_id), f"{usage['model']}_{kind}", usage[kind], f"{job_id}/{kind}", usage["at"]])
    conn.commit()
