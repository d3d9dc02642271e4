// Package cutover reads and changes who bills a meter from which hour on: another job, or one of weir's lanes.
//
// The old job acts on weir.bills(), so edges never change its answer for a time that is over: a period that weir learns
// of after it has begun stays with whoever was reporting then. The job must not ask about the future. A cutover may be
// up to 30 days in the past. It needs all databases.
//
//   - For "last", the job's level holds until a level is recorded after the cutover.
//   - A tenant without a subscription is weir's at once, if relays can tell. They must read subscriptions, and at
//     Metronome or in any database but the first, weir.customers must name the meter's customers. Otherwise a first
//     period that begins in the cutover's calendar month is the job's.
//   - If both reporters of "max" or "unique" report in the hour in which the period changes, that hour differs.
//   - If a tenant gets another customer, all of the job's usage counts as the new customer's. The bills are right, but
//     both customers' earlier hours and lines seem to differ: write that off, and don't carry it.
package cutover
