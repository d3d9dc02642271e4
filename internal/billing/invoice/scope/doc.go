// Package scope says whose invoices are compared with which items: a lane, its provider, and the databases that bill to
// its account. It reads their items, windows and clock for the other packages of invoice, and writes nothing.
//
// Of several databases, the first keeps the results and enqueues what is carried. Their items are merged by identity, so
// that one which two of them have counts once. Config.Check names a database without which nothing can be compared.
package scope
