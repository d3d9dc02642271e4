// Package bulk reads items and events from files as other programs save them, and loads them in batches.
//
// A file is read twice. Open reads all of it and records nothing: it finds the one way in which the file can be read,
// or returns a Doubt that names the flag which settles it. Load then reads it in that way.
//
//	bytes ─unpack─► UTF-8 ─csvRows, jsonLines, jsonValues─► cells ─Kind, spelling─► Record ─Target─► database
//
// A line that is wrong in every reading is reported, and doesn't affect the others.
package bulk
