// Package databases lets several databases bill to one account. It compares their names, tenants and thresholds, moves
// a tenant, and renames a clone.
//
// # Moving a tenant
//
// A move merges the tenant's windows of "max", "unique" and "last" into the new database, with their keys and levels
// and what was billed for them, so that each period is billed once. If both databases had billed a maximum or keys, a
// negative item takes the surplus back. The move also carries:
//
//   - time-weighted levels, and what was billed for them in the last 35 days;
//   - edges, thresholds and the customer. It divides windows that the new database has counted across those edges. On a
//     move back, they replace those that the tenant had left behind, but not those inserted there since;
//   - the event ids of rows within usage.keep, for which it reads every database that the tenant has been in.
//
// Rows and items stay in the old database, so both audits stay true.
//
// A relay of the first database runs Check every 3 seconds, on at most 20 databases a second; every minute if all
// meters are sums or counts. A new tenant's first usage of other aggregates waits for that, and so does its flush.
// Windows that Check holds can't be written off.
//
// # Names of databases
//
// A database's name follows from its first transaction with usage. So clones of an unused template have different
// names, and a failover that loses the first window arrives at the same name. The exception is a failover that also
// loses that transaction, but keeps one that ran beside it. Usage that was already sent is then billed again, and
// reconciliation reports it.
//
// Identifiers lack the name in a database that has counted usage under release 0.2.0, and if a relay of that release
// counts its first usage or sends the item.
package databases
