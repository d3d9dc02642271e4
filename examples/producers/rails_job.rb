# With Rails: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.
# Use execute: the query cache may answer select_value without asking Postgres. Write a BigDecimal with to_s("F").

def finish(tenant, id, payload)
  Job.transaction do
    Job.where(id: id).update_all(done: true)
    Job.connection.execute(
      Job.sanitize_sql(["SELECT weir.enqueue(?, ?, 'live', payload => ?)", tenant, "job:#{id}", payload.to_json]))
  end
end
