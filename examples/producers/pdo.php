<?php
// With PDO: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.
// It relies on PDO::ERRMODE_EXCEPTION, the default since PHP 8.

function finish(PDO $db, string $tenant, string $id, array $payload): void
{
    $db->beginTransaction();
    try {
        $db->prepare('UPDATE jobs SET done = true WHERE id = ?')->execute([$id]);
        $db->prepare("SELECT weir.enqueue(?, ?, 'live', payload => ?)")
            ->execute([$tenant, "job:$id", json_encode((object) $payload, JSON_THROW_ON_ERROR)]);
    } catch (Throwable $error) {
        $db->rollBack();
        throw $error;
    }
    $db->commit();
}
