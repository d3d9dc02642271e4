// Package console serves weir's web pages: what the database knows, and the actions that settle what needs a person.
//
// A page is a function from a request to a view, and a template: see package web. Features declare them. The database
// is authoritative for everything that a page shows, so a console needs no relay, and several consoles agree.
//
//	request → admit (address, host, origin) → identify → look (glance, page) → render
//	/events → feed (one look for all who watch a page) → the parts that changed
//	POST    → form token → preview, or role and confirm → a job that outlives the request
//
// With several databases, the pages of each are below /db/LABEL, and the first page and the search ask all of them.
//
// Invariants:
//   - A GET changes nothing in the database.
//   - After Sign out, no console takes the session's cookie: see package sessions.
//   - The console has at most 8 connections of its own, so it can't take a relay's. While nobody looks, it asks the
//     database nothing.
//   - What is unknown is shown as unknown, never as 0 or as the last value.
//   - Text from items is hostile. It passes html/template, and the pages' policy allows no inline script.
//
// If a part of a page can't be read, it says so in its place. If no update comes for 5 seconds, open pages turn grey
// and offer no action. A panic ends its request or job, and no relay.
//
// # Searches and actions
//
//   - The page Items finds an id, an identifier, a customer's items, or a customer's hour of raw usage by index. A
//     search by tenant has no index: the page searches 20,000 items at a time, and says how far it got. weir list
//     searches all. If a name is both a customer's and a tenant's, the page goes further back only for the customer.
//   - A page that says "live" follows the database while its tab is visible. Lists and previews never move under your
//     cursor, and don't say so.
//   - Without JavaScript, only live updates, keys, and the switches for zone and theme are missing.
//
// An action continues if you close the page. Its confirmation counts once, at whichever console: see package action.
//
// # Protections and limits
//
//   - It refuses host names that aren't listed, requests from other sites, and forms that it hasn't made for this
//     session. It logs each refusal, sign-in and action.
//   - All who watch a page share one read every 2 seconds.
//   - A page makes about 10 queries, each for at most http.console.query_timeout; its footer says what they took. A
//     customer's page makes about 20 to 40 in each database. If those time out, a job reads the page without that limit,
//     for two customers at a time, and the page shows what is known meanwhile.
//   - While no relay runs, the console makes the relays' quick checks itself: every 15 seconds, and for each customer's
//     page. It adds up the queue's items, and names their tenants, whenever they have changed. No footer counts those
//     queries.
//   - It serves 8 pages, 100 live tabs, and 4 previews or actions at once, and 60 previews an hour for each user.
//   - If a changed users or certificate file is invalid or gone, weir logs that and keeps what it had.
//   - http.console.redact hides the listed payload keys from the role read, also in weir's errors and in other people's
//     searches. A window's subject still has a digest of its dimensions, and people's reasons stay visible.
//
// The pages pass axe's checks of WCAG 2.2 AA in Chromium. They haven't been tried in other browsers or with a screen
// reader, and single sign-on only with a minimal identity provider.
//
// # Several databases
//
//   - A database that is down or slow has a row that says so, and delays no other. Totals are "—" until every database
//     knows its part.
//   - A customer's page and the search cover all databases, and name those that couldn't be read.
//   - Connections close after a few idle seconds. While the first page is open, it reads each database every 2 seconds
//     for each ten in the list, and at most four of one server at a time.
//   - Each database has the limits above to itself.
package console
