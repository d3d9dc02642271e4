// With Prisma 8: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.

async function finish(db, tenant, id, payload) {
  await db.transaction(async (tx) => {
    await tx.orm.public.Job.where({ id }).updateFirst({ done: true })
    const enqueue = tx.raw.sql`
      SELECT weir.enqueue(${tenant}, ${"job:" + id}, 'live', payload => ${JSON.stringify(payload)}::text::jsonb)`
    await tx.execute(enqueue.affectedCount().build())
  })
}
