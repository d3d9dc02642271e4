// Package invoices simulates several billing periods, and checks each line of the finalized invoices against a model.
//
// A run is identified by its seed, which decides the meters, the subscriptions, how the sandbox reads what the provider
// leaves open, the producers' ledger, and every fault. The ledger is authoritative for what a customer owes, and the sandbox for
// what was billed. The model shares no code with weir. It takes from weir only when usage was carried forward.
//
//	plan ─▶ ledger ─▶ Postgres ◀─▶ weir run --once ─▶ sandbox ─▶ finalized lines ─┐
//	           └─────────────────────────▶ model ─────────────────────────────────┴─▶ judge ◀─ weir invoices
//
// Options.Provider selects the sandbox. With Metronome, a subscription is a contract, all bounds are full hours, and every invoice
// has its grace. There are no trials, and a new rate doesn't divide a line.
//
// Time jumps: Postgres and the sandbox share a clock. Only around the moments at which subscriptions
// renew or change does weir run, so the simulation doesn't test a running relay's timers. The setting every of sums and
// counts is between a second and a day.
//
// # What is checked
//
//   - A line equals the model if the seed's runs could deliver all its usage in time.
//   - Otherwise it has all usage that was timely, and none that came after it was fixed.
//   - weir reports exactly the difference between a line and the model, and none if there is none.
//   - Relays have stored each difference before anybody asks, and weir doctor fails for it. So they have for sums and
//     counts that a price change in classic mode has dropped.
//   - Relays carry forward no more than a line lacks, and all of it if it came after the invoice was finalized.
//   - What was carried from an invoice that Metronome has regenerated is taken back, or else listed.
//   - The provider bills nothing for which the model has no line.
//   - weir explain has the line's quantity, and a name for each difference. It is asked about all lines that differ, and
//     about half of the others.
//   - weir.usage_so_far equals the model, for one tenant before each run and for another after it.
//
// Of four seeds in a row, one has all of the following, and each of the others has one:
//
//   - A time-weighted meter, with late levels and corrections. Its lines are checked like the others.
//   - A sum or a count in shadow mode, with an old job that follows weir.bills. It is cut over for some tenants, then for
//     all, and then back. Its lines are checked like the others, whoever has reported them.
//   - Thresholds whose limits change. A webhook gets one item for each step that a healthy run finds reached, and none for
//     a step that no run does. Periods in which weir had to count without knowing their bounds aren't judged.
//
// Unless Options.Plain is set, a seed also has a busy hour, with floats, rows that are dated ahead, and windows with several
// items. Relays pack those after two days, and late rows and corrections follow. At Stripe, one tenant cancels
// and one changes a price, seconds after Stripe can have counted their flush. One such seed in four sets
// reconcile.requests_per_hour for one run. All others confirm at the default pace.
//
//   - Such a line lacks at most its last minute, and no flush outlasts a healthy run.
//   - No sum is dated after it was made. The last digits of a float get no item of their own before a flush or their window's end.
//   - A seed of several days has packed items, although up to four relays are killed as they pack.
//
// weir's report isn't checked for an invoice item without a price, nor for a line that shows a longer period than its
// price had: neither tells which usage it bills. Trials are free, and aren't judged. A line is blurred if weir had to
// count usage before it could know the line's bounds. It may then be wrong by any amount, but weir must not call it equal.
//
// # The recovery
//
// Arena.RunRecovery plays a seed's second part: a month of one sum at Stripe, with an every of 30 seconds, and with
// reconciling at its defaults. In most seeds, a failover or a restore loses ten minutes of one hour, with items that were
// sent. Each application records its lost rows again at once, or after up to six days, or never. In half of the seeds,
// Stripe's sums are 70 minutes or three hours late. Half of the tenants record floats whose digits move cents. Nobody
// resolves what weir leaves to a person.
//
//   - No line bills more cents than were used. With late sums, a repair may add what the items in doubt add up to.
//   - A line that bills more than was used, or less than the database has, has something that waits for a person.
//   - A line is exact, and needs nobody, if no item of it was lost, or if its rows are back while Stripe still reports
//     repeats. Neither holds for a line with items in doubt if the sums are late.
//
// # Failure
//
// A seed that fails leaves a file with its story, weir's log, and the rows, windows and items of each wrong line.
package invoices
