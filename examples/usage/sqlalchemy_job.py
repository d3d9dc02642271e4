# With SQLAlchemy: marks a job as done and records its tokens, in one transaction.
# See docs/billing/application.md. usage is a map such as
# {"model": "large", "input": 1200, "output": 300, "cached": 800, "at": "2026-03-01T14:00:00Z"}
#
# Any earlier query has begun the session's transaction, so session.begin() would fail. If your framework ends that
# transaction after each request, leave the commit and the rollback to it.

from sqlalchemy import text

RECORD = text("""SELECT weir.record_usage(:tenant, :meter, CAST(:value AS numeric),
                                          event_id => :id, at => CAST(:at AS timestamptz), source => 'jobs')""")

def finish(session, account_id, job_id, usage):
    try:
        session.query(Job).filter_by(id=job_id).update({"done": True})
        for kind in ("input", "output", "cached"):
            if not usage.get(kind):
                continue  # no usage needs no event
            session.execute(RECORD, {"tenant": str(account_id), "meter": f"{usage['model']}_{kind}",
                                     "value": usage[kind], "id": f"{job_id}/{kind}", "at": usage["at"]})
        session.commit()
    except Exception:
        session.rollback()
        raise
