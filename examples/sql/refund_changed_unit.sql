-- Refunds the rows that were billed in a wrong unit, here a thousandfold. See docs/billing/changing.md.
--
-- Run it within usage.keep, with your own names, and with the times that weir migrate up has printed. A second run
-- changes nothing.
INSERT INTO weir.usage (tenant_key, meter, key, at, dimensions, value)
SELECT u.tenant_key, u.meter, u.key, u.at, u.dimensions, r.tokens_in / 1000 - sum(u.value)
  FROM weir.usage u
  JOIN requests r ON u.key = 'requests:' || r.id
 WHERE u.meter = 'input_tokens' AND u.at BETWEEN '2026-03-09T14:00:00Z' AND '2026-03-10T09:00:00Z'
 GROUP BY u.tenant_key, u.meter, u.key, u.at, u.dimensions, r.tokens_in
HAVING sum(u.value) NOT IN (0, r.tokens_in / 1000);
