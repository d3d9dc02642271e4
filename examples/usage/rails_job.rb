# With Rails: marks a job as done and records its tokens, in one transaction.
# See docs/billing/application.md. usage is a map such as
# {"model": "large", "input": 1200, "output": 300, "cached": 800, "at": "2026-03-01T14:00:00Z"}
#
# Use execute: the query cache may answer select_value without asking Postgres. The keys of usage are strings.

def finish(account_id, id, usage)
  Job.transaction do
    Job.where(id: id).update_all(done: true)
    %w[input output cached].each do |kind|
      next if [nil, 0].include?(usage[kind]) # no usage needs no event
      Job.connection.execute(Job.sanitize_sql([
        "SELECT weir.record_usage(?, ?, ?::numeric, event_id => ?, at => ?, source => 'jobs')",
        account_id.to_s, "#{usage.fetch("model")}_#{kind}", usage[kind], "#{id}/#{kind}", usage.fetch("at")]))
    end
  end
end
