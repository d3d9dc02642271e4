// Package bulk reads items and events from files as other programs save them, and loads them in batches.
//
// A file is read at least twice. Open reads all of it and records nothing: it finds the one way in which the file can be read,
// or returns a Doubt that names the flag which settles it. Load then reads it in that way.
//
//	bytes ─unpack─► UTF-8 ─csvRows, jsonLines, jsonValues─► cells ─Kind, spelling─► Record ─Target─► database
//
// A line that is wrong in every reading is reported, and doesn't affect the others.
//
// # How a file is read
//
// weir reads the whole file before it loads anything. If the file is ambiguous, weir loads nothing, exits with 3, and
// names the flag that settles it. If it can't read the file at all, it exits with 2. Standard input is first copied to
// a private file in TMPDIR.
//
// The text is UTF-8, unless a byte order mark or else --encoding names another encoding.
//
// weir detects the following, and a flag settles what it can't detect:
//
//   - Compression may be gzip, Zstandard or bzip2.
//   - The separator may be a comma, a semicolon, a tab or | (--delimiter). Backslashes between tabs need --format.
//   - The header may follow up to 100 title rows (--header-line). "Tenant Key" and "tenantKey" both mean tenant_key.
//     Unknown columns need --column or --ignore, since one may be meant as the value.
//   - Numbers may be 1,234.5 or 1.234,5, if a value of the file shows which sign it uses (--decimal).
//   - Times need an offset, a zone's name or an unambiguous abbreviation (--zone), or are Unix seconds to nanoseconds.
//   - The order of a date's parts is known if some date of the file rules out the others (--date-order).
//   - NULL, \N, None and NA may be text, so they need --null.
//   - In JSON and between commas, 1.734 has a decimal point. Between other separators it needs a second value or the
//     flag.
//   - weir refuses a value such as 1.23457E+11, which a spreadsheet has rounded. 1.5E+3 and 1e6 are exact.
//   - DIMENSIONS.MODEL is the dimension model, or as a meter in the settings spells it.
//   - weir skips empty rows and repeated headers, and removes spaces around the cells of CSV. It refuses an event_id or
//     a source with such spaces, since the event may be recorded with them.
//   - A second header with other columns makes the file ambiguous.
//   - With --zone, a time that the clocks showed twice or never is refused.
//   - The column payload.a.b sets the key b of the object a. A dimension's name keeps its dots, and so does a key inside JSON.
//   - In a payload, weir rewrites numbers and times only if it has a customer, and a meter or feature.
//
// # Several meters from one row
//
// Each --meter NAME=COLUMN makes an event of its own, unless its cell is empty. If the row has an event_id, the event's
// source ends in " meter=NAME". So importing the file again with one more meter records only that meter. Each event is
// refused by itself, and its line in the errors file names its meter.
//
// --where compares texts. Several values for one column are alternatives, and all columns must match. A cell that
// differs from the value only as TRUE does from t, or 200.0 from 200, makes the file ambiguous.
//
// # Refused lines
//
// --errors FILE writes the refused lines as NDJSON. Correct the "input" of each line, leave the rest as it is, and load
// that file, whole or in parts. You can correct the original file instead, or both: each line counts once. If you do
// both and some refused lines are equal, load the whole errors file, or weir takes one of them for the other.
//
// --dry-run makes the real run in one transaction and rolls it back. So it needs the same privileges, and a producer
// that sends one of the file's ids waits until it ends. Without a database, it only checks each line by itself.
//
// # Importing again
//
// What an import does depends on how the lines have changed since the last import of that name:
//
//   - If they were reordered, or saved in another format, weir records nothing new.
//   - If they were added, or corrected after weir had refused them, weir records those.
//   - If they were removed, weir keeps their events. To take usage back, add a line with a negative value.
//   - If they were both removed and added, or changed, weir records nothing, since a new line may be the correction of
//     a recorded one.
//   - If they were given other ids or sources, or none, weir records nothing, since the lines equal recorded events, or
//     ids are missing.
//   - If they were saved under another name, such as dec (1).csv, weir records nothing, and lists the names that have
//     equal events. Pass the old one as --name.
//
// With --restate, removed and changed lines become differences instead: see restatement. A line that it has taken
// back counts again only with --restate.
//
// In the last three cases, --append confirms that the lines which aren't recorded are new events. It doesn't if the
// file both lacks events of its name and has events of another name, since the name is probably wrong.
//
// New ids under a fixed name need no flag, unless a line equals a recorded event in all but its id. Under another name,
// they need --append only if both files begin or end at the same time, and every unknown line of their common times
// equals a recorded event. weir can't recognise a changed line that also has a new id, or whose file has a new name.
//
// To find equal events, weir reads weir.usage once, so it finds them for usage.keep. It does so only for unknown lines
// from a time that an earlier import covered, from before the upgrade from 0.2.0, or in a backfill.
//
// If two imports of one name without ids run at once, one of them stops; under two names, both may count. Don't import
// a name with release 0.2.0 once a later release has imported it. That release took NULL for an id. While weir
// remembers such an event, older lines without an id need --append, unless one of them equals it.
//
// An item is recognised by its identity. weir enqueue takes the value 5.5 for 5.50, and refuses the mapping_version 1.0
// if the item exists with 1. Any other change of the identity, such as the subject_ref 7 for 007, makes another item:
// have your spreadsheet read these columns as text.
//
// Even with --backfill, weir records nothing if a line equals a forgotten event that is still in weir.usage. It also
// remembers for 400 days which times each import covered. If it has forgotten an import of the same name, it refuses
// the old lines: import only the missing ones, under another name. If the rows of any import of those times are gone,
// you must add --append too. An event from SQL, HTTP or 0.2.0 whose id and row are both gone may count again.
package bulk
