// Package stage has what the simulations of billing share: a clock that Postgres and the sandbox follow, the sandbox as a
// seller uses it, and a database with weir's schema and roles. It reaches weir only through its program.
package stage
