// Package explain says why a customer is billed what it is billed. It computes one Report, which the console, weir explain
// and the JSON and CSV forms only render.
//
// A Bill is one customer's usage of one of the provider's meters in one billing period. Its period is that of its invoice
// line, if weir has stored one. Until weir knows the period, the Bill has the calendar month, and says so. The databases
// are authoritative for everything; no provider is asked. Free usage has a Bill of its own, without a customer.
//
//	windows ────┐                   items                   weir.invoice_lines
//	            ├─► Total ──Steps──► Sent ──Invoice.Steps──► Invoice.Quantity
//	own items ──┘     └─► days ─► hours ─► items, rows
//
// Package verdict judges each line. This one only shows the stored verdict: causes.go has a place for each cause, and
// invoiced.go adds what has changed since the comparison.
//
// # Invariants
//
//   - Total + Σ Steps = Sent, and Sent + Σ Invoice.Steps = Invoice.Quantity. Total, Sent and Invoice.Quantity are each read
//     from their own table. What no fact accounts for is a step too, with the code Unexplained.
//     For a customer with very many early items, Sent comes from hourly totals unless Query.AllItems is set: see busy.go.
//   - Σ days = Σ dimensions = Σ tenants = Σ databases = Total, and a day is the sum of its hours. Only for a level, a day or
//     an hour has the level at its end.
//   - A database's windows and items are read in one snapshot. Postgres adds them up, and finds them by index.
//   - Packed items give the same answers as others. Packs, and bundles of other items, count with their sums where
//     they can: see summed.sql.
//   - Read reads rows of raw usage only if they are asked for: for one hour, and a bounded number in each call.
//     Report.Events streams all items and rows, from a later snapshot. Report.CustomerLines makes the customer's file of them.
//   - ReadOutline adds up no item, so its cost doesn't depend on their number. The console and weir explain show it while
//     Read takes long. It is a type of its own, so that no part of it can be taken for a total.
//
// # Failures
//
// If one of several databases fails, the report has the others, and names it. If all fail, Read returns an error.
//
// # Formats
//
// The console's page takes the parameters q, at, meter, lane, hour, skip, rows=true and next. The flags of weir explain
// describe them. For max and unique, a day or an hour shows the rise that weir has reported in it. step.go explains the
// code of each difference.
//
// Report describes the fields; quantities are exact decimals in strings. An error has the status 400, 403, 404 or 503,
// and in JSON the field "error". If unread_databases is there, the figures are incomplete. http.console.redact also
// hides dimensions and keys here.
//
// The CSV has a line for each figure. Filter by the column "level" before you add them up. Text that a spreadsheet
// would run as a formula begins with an apostrophe.
//
// # Limits
//
//   - Each item costs time until it is packed, and also afterwards if it is a level, or if fewer than 50 of an hour share
//     their dimensions and other keys. A million of those take Read about 20 seconds, in one snapshot.
//   - Totals include rows that were removed. If windows or items are removed, the page goes by what is left, and says
//     so.
//   - No index leads to an hour's rows. weir looks first among the transactions of that time, and reads at most 1.2
//     million rows of all tenants for a page. Rows that came much later can take several pages to find.
//   - A tenant that has only items of its own, and no row in weir.customers, is looked for in the newest 20,000 items and
//     packs.
//   - A producer's own items are taken to add up, until an invoice line shows the meter's formula.
//   - Items that were enqueued more than 35 days before their period or 80 days after it may be missed.
//   - These show as unexplained: an item that two databases have both sent, and a window with items in two periods that
//     couldn't be divided.
package explain
