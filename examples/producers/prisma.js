// With Prisma 6 and 7: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.

async function finish(prisma, tenant, id, payload) {
  await prisma.$transaction(async (tx) => {
    await tx.job.update({ where: { id }, data: { done: true } })
    await tx.$queryRaw`
      SELECT weir.enqueue(${tenant}, ${"job:" + id}, 'live', payload => ${JSON.stringify(payload)}::text::jsonb)`
  })
}
