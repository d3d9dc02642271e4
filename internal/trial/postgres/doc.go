// Package postgres runs a private Postgres cluster, which shares nothing with other servers on the machine. The demo,
// the benchmarks and the tests use it; the relay itself never does.
//
// A cluster is identified by its folder, and belongs to the process that started it. As long as that process runs, it
// holds a lock on the folder's lock file.
//
//	Find ── Binaries ──> Start ──> running ──Crash, Kill──> down ──Restart──> running
//	                                  └────────Stop────────> gone (folder removed)
//
// Invariants:
//
//   - On Linux, a postmaster never outlives the process that started it, however that process ended.
//   - A folder whose lock is free belongs to nobody: the next Start removes it.
//   - Only this user, and the account as which the server runs, can connect: there is no socket, and TCP on 127.0.0.1
//     requires a random password (SCRAM).
//   - If this process runs as root, the server's account owns only the folder data. Root opens no file in it, and the
//     server inherits no file, secret or terminal.
//
// An error contains the end of the server's log, where Postgres gives its reasons.
//
// The signals and settings are those of "Server Setup and Operation" in the Postgres manual (chapter 19).
package postgres
