// With Drizzle: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.
// The cast through text keeps a driver from encoding the JSON a second time.

import { eq, sql } from "drizzle-orm"

async function finish(db, tenant, id, payload) {
  await db.transaction(async (tx) => {
    await tx.update(jobs).set({ done: true }).where(eq(jobs.id, id))
    await tx.execute(sql`
      SELECT weir.enqueue(${tenant}, ${"job:" + id}, 'live', payload => ${JSON.stringify(payload)}::text::jsonb)`)
  })
}
