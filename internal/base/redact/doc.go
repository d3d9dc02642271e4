// Package redact keeps secrets out of what people and log collectors read.
//
// It removes two things from a text: the secrets that were loaded, in every spelling that an error may use, and
// anything that has the form of a secret. A third rule applies before a text is written: Quote quotes what weir didn't
// recognise, since a value in the wrong place is often a secret that belongs elsewhere.
//
//	settings ──Add──▶ Secrets ──Text──▶ Writer ──▶ standard output, standard error
//
// # Invariants
//
//   - A Writer writes whole lines only, so that no secret is cut in two and missed.
//   - Whoever shortens a text before it is redacted ends it with "…". The beginning of a secret is removed there.
//   - JSON stays valid: a replacement ends before quotes, and never within an escape.
package redact
