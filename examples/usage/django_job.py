# With Django: marks a job as done and records its tokens, in one transaction.
# See docs/billing/application.md. usage is a map such as
# {"model": "large", "input": 1200, "output": 300, "cached": 800, "at": "2026-03-01T14:00:00Z"}
#
# With several databases, the model, atomic and the cursor must all use the same one.

from django.db import connection, transaction

def finish(account_id, job_id, usage):
    with transaction.atomic(), connection.cursor() as cursor:
        Job.objects.filter(id=job_id).update(done=True)
        for kind in ("input", "output", "cached"):
            if not usage.get(kind):
                continue  # no usage needs no event
            cursor.execute(
                "SELECT weir.record_usage(%s, %s, %s::numeric, event_id => %s, at => %s, source => 'jobs')",
                [str(account_id), f"{usage['model']}_{kind}", usage[kind], f"{job_id}/{kind}", usage["at"]])
