<?php
// With Laravel: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.

use Illuminate\Support\Facades\DB;

function finish(string $tenant, string $id, array $payload): void
{
    DB::transaction(function () use ($tenant, $id, $payload) {
        DB::table('jobs')->where('id', $id)->update(['done' => true]);
        DB::statement("SELECT weir.enqueue(?, ?, 'live', payload => ?)",
            [$tenant, "job:$id", json_encode((object) $payload, JSON_THROW_ON_ERROR)]);
    });
}
