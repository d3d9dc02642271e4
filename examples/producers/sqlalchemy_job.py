# With SQLAlchemy: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.

from sqlalchemy import cast, func, select
from sqlalchemy.dialects.postgresql import JSONB

def finish(session, tenant, job_id, payload):
    with session.begin():
        session.query(Job).filter_by(id=job_id).update({"done": True})
        session.execute(select(func.weir.enqueue(tenant, f"job:{job_id}", "live", "1", cast(payload, JSONB))))
