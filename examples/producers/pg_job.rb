# With Ruby pg: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.

require "json"

def finish(conn, tenant, id, payload)
  conn.transaction do
    conn.exec_params("UPDATE jobs SET done = true WHERE id = $1", [id])
    conn.exec_params("SELECT weir.enqueue($1, $2, 'live', payload => $3)", [tenant, "job:#{id}", payload.to_json])
  end
end
