// Package console serves weir's web pages: what the database knows, and the acts that settle what needs a person.
//
// A page is a function from a request to a view, and a template. The database is authoritative for everything that it
// shows, so a console needs no relay, and several consoles agree. Acts are those of package admin, as in the commands.
//
//	request → admit (address, host, origin) → identify → look (glance, page) → render
//	/events → feed (one look for all who watch a page) → the parts that changed
//	POST    → form token → preview, or role and confirm → a job that outlives the request
//
// With several databases, the pages of each are below /db/LABEL, and the first page and the search ask all of them.
//
// Invariants:
//   - A GET changes nothing in the database.
//   - The console has its own connections, so it can't take a relay's. While nobody looks, it asks the database nothing.
//   - What is unknown is shown as unknown, never as 0 or as the last value.
//   - Text from items is hostile. It passes html/template, and the pages' policy allows no inline script.
//
// If a part of a page can't be read, it says so in its place. If the database doesn't answer, open pages turn grey and
// offer no act until it does. A panic ends its request or job, and no relay.
package console
