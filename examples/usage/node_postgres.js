// With node-postgres: marks a job as done and records its tokens, in one transaction.
// See docs/billing/application.md. usage is a map such as
// {"model": "large", "input": 1200, "output": 300, "cached": 800, "at": "2026-03-01T14:00:00Z"}
//
// Take one client from the pool: each pool.query may use another connection.

async function finish(pool, accountId, id, usage) {
  const client = await pool.connect()
  try {
    await client.query("BEGIN")
    await client.query("UPDATE jobs SET done = true WHERE id = $1", [id])
    for (const kind of ["input", "output", "cached"]) {
      if (!usage[kind]) continue // no usage needs no event
      await client.query(
        "SELECT weir.record_usage($1, $2, $3::numeric, event_id => $4, at => $5, source => 'jobs')",
        [String(accountId), `${usage.model}_${kind}`, usage[kind], `${id}/${kind}`, usage.at])
    }
    await client.query("COMMIT")
  } catch (error) {
    await client.query("ROLLBACK")
    throw error
  } finally {
    client.release()
  }
}
