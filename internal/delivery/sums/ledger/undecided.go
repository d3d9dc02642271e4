package ledger

// UndecidedSQL holds for a row of weir.invoice_lines that waits for a decision. The column unsettled assumes that a
// correction cancels what was written off before what was carried. Free usage comes first in its period, so there it is
// the other way round. What was billed or refunded by hand doesn't lapse.
const UndecidedSQL = `(unsettled OR lacks = carried AND carried > 0 AND free > 0 AND written_off > 0
                       OR by_hand AND lacks = carried AND written_off <> 0 AND status <> 'not_compared')`

// NeedsPersonSQL holds for such a row unless the standing policy is about to decide.
const NeedsPersonSQL = `(` + UndecidedSQL + ` AND (policy_until > now()) IS NOT TRUE)`
