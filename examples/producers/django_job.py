# With Django: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.
# With several databases, the model, atomic and the cursor must all use the same one.

import json
from django.db import connection, transaction

def finish(tenant, job_id, payload):
    with transaction.atomic(), connection.cursor() as cursor:
        Job.objects.filter(id=job_id).update(done=True)
        cursor.execute("SELECT weir.enqueue(%s, %s, 'live', payload => %s::jsonb)",
                       [tenant, f"job:{job_id}", json.dumps(payload)])
