-- The last line of defence: no statement, whoever wrote it, takes an edge that the machine does not have.
-- WHEN is evaluated without a call; AFTER, since BEFORE would lock, and so log, every row first.
-- Postgres parses WHEN for every statement, and one constant is parsed faster than a list.
CREATE TRIGGER transition AFTER UPDATE ON weir.deliveries FOR EACH ROW WHEN (new.from_state IS DISTINCT FROM old.state
        OR new.lease_token < old.lease_token OR new.id <> old.id OR new.exporter <> old.exporter
        OR strpos('pending>leased leased>leased leased>accepted leased>pending leased>uncertain leased>rejected leased>quarantined accepted>confirmed uncertain>accepted uncertain>pending uncertain>rejected quarantined>pending accepted>rejected rejected>rejected quarantined>quarantined pending>quarantined pending>pending pending>uncertain',
        (old.state || '>') || new.state) = 0) EXECUTE FUNCTION weir.refuse_transition();
