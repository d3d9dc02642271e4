// Package gaps finds the usage that no invoice line covers, and stores it as gaps. A Surveyor reads the lines, drafts,
// subscriptions and terms of a few customers (records.go), and has package settle place each of their items in that
// history (survey.go). The round says whom to search, and when.
//
// It also abandons the items that are too old to send, so that they are settled like other missed usage (expired.go).
//
// # Usage without a subscription or a price
//
// It is owed if the application says that its tenant pays, and free if it says the opposite. Otherwise it is a debt with
// a question, until the seller has answered that its kind is free: see package freeusage. Usage raises no question in its
// first hour, in a trial or a pause, or within an hour of the start or end of a subscription or a price. Raw usage that
// isn't sent has no line, so the same search leaves a note of it: see ledger.Part.NoteUnpriced.
package gaps
