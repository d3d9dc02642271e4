// With Spring: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.
// payload is JSON already. @Transactional works too, but not for a call from within the same class.

class Jobs {
    static void finish(TransactionTemplate transaction, JdbcTemplate jdbc, String tenant, String id, String payload) {
        transaction.execute(status -> {
            jdbc.update("UPDATE jobs SET done = true WHERE id = ?", id);
            return jdbc.queryForObject("SELECT weir.enqueue(?, ?, 'live', payload => ?::jsonb)", Long.class,
                tenant, "job:" + id, payload);
        });
    }
}
