// With Prisma 8: marks a job as done and records its tokens, in one transaction.
// See docs/billing/application.md. usage is a map such as
// {"model": "large", "input": 1200, "output": 300, "cached": 800, "at": "2026-03-01T14:00:00Z"}

async function finish(db, accountId, id, usage) {
  const at = new Date(usage.at).toISOString() // as text, it keeps its time zone
  await db.transaction(async (tx) => {
    await tx.orm.public.Job.where({ id }).updateFirst({ done: true })
    for (const kind of ["input", "output", "cached"]) {
      if (!usage[kind]) continue // no usage needs no event
      const record = tx.raw.sql`
        SELECT weir.record_usage(${String(accountId)}, ${usage.model + "_" + kind}, ${String(usage[kind])}::numeric,
                                 event_id => ${id + "/" + kind}, at => ${at}::text::timestamptz, source => 'jobs')`
      await tx.execute(record.affectedCount().build())
    }
  })
}
