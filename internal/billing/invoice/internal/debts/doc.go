// Package debts reads what package settle must know to decide about an account, for the standing policy or for a
// person's preview. It decides nothing itself.
//
// Read takes the account's Books from the database, without a request. Before anything is carried, a Planner reads the
// invoice, the subscriptions and the prices again, stores the new results, and adds to the books what only the provider
// can tell: what the usage would cost, and whether somebody else has reported it.
package debts
