-- The last line of defence: no statement, whoever wrote it, takes an edge that the machine does not have.
-- WHEN is evaluated without a call; AFTER, since BEFORE would lock, and so log, every row first.
-- Postgres parses WHEN for every statement, byte by byte, so an edge is two initials: pl is from pending to leased.
-- A state that only begins like one of the seven gets its error from weir.check_deliveries().
CREATE TRIGGER transition AFTER UPDATE ON weir.deliveries FOR EACH ROW WHEN (new.from_state IS DISTINCT FROM old.state
        OR new.lease_token < old.lease_token OR new.id <> old.id OR new.exporter <> old.exporter
        OR strpos('pp pl pu pq  lp ll la lu lr lq  ac ar  up ua ur  rr  qp qq', "left"(old.state, 1) ||
        "left"(new.state, 1)) = 0) EXECUTE FUNCTION weir.refuse_transition();
