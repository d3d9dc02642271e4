// With jOOQ: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.
// payload is JSON already. Inside the transaction, use tx.dsl() and not db.

void finish(DSLContext db, String tenant, String id, String payload) {
    db.transaction(tx -> {
        tx.dsl().update(JOBS).set(JOBS.DONE, true).where(JOBS.ID.eq(id)).execute();
        tx.dsl().fetch("SELECT weir.enqueue(?, ?, 'live', payload => CAST(? AS jsonb))", tenant, "job:" + id, payload);
    });
}
