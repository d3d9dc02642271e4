// With node-postgres: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.
// Take one client from the pool: each pool.query may use another connection.

async function finish(pool, tenant, id, payload) {
  const client = await pool.connect()
  try {
    await client.query("BEGIN")
    await client.query("UPDATE jobs SET done = true WHERE id = $1", [id])
    await client.query("SELECT weir.enqueue($1, $2, 'live', payload => $3)", [tenant, `job:${id}`, JSON.stringify(payload)])
    await client.query("COMMIT")
  } catch (error) {
    await client.query("ROLLBACK")
    throw error
  } finally {
    client.release()
  }
}
