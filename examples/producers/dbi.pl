# With DBI: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.

use JSON::PP;

sub finish {
    my ($db, $tenant, $id, $payload) = @_;
    local $db->{RaiseError} = 1;
    $db->begin_work if $db->{AutoCommit}; # without AutoCommit, a transaction is always open
    eval {
        $db->do('UPDATE jobs SET done = true WHERE id = ?', undef, $id);
        $db->do(q{SELECT weir.enqueue(?, ?, 'live', payload => ?)}, undef,
            $tenant, "job:$id", JSON::PP->new->encode($payload));
        $db->commit;
    } or do {
        my $error = $@;
        $db->rollback;
        die $error;
    };
}
