// Package config reads weir's settings: one YAML file, WEIR_* variables and flags.
//
// A path, such as policy.lease, identifies a setting. The structs define which settings there are: Config, and the structs of
// other packages in it. Their yaml tags are the keys, and their comments the text of Reference. Each package has its own
// defaults, and validates its own settings; this package validates how they fit together.
//
//	default ──▶ file ──▶ environment ──▶ flag ──▶ Config, and an Origin for each path
//	              │           │            │
//	              └───────────┴────────────┴──▶ unknown or unreadable: an *Error naming place and path
//
// # Invariants
//
//   - The source further right in the diagram wins.
//   - No key, variable or value is ignored: an unknown one is an error. An empty variable counts as unset. Variables
//     can change a lane, but can't create one.
//   - A secret leaves the package only by Reveal, and as the key of an exporter. Printing and logging redact it.
//   - Errors don't quote unknown text, unless it is too short or too plain to be a misplaced secret.
//   - Files are regular and of limited size. weir reads no settings from a file that anybody but its own user and root
//     can change or replace, also through a parent folder. Sticky folders, such as /tmp, are fine, and a file that is
//     mounted into a container may have any owner.
//   - Load only reads files. weir doctor finds out whether a server or a key works.
//
// # Failures
//
// All problems are reported together, each with its place, so that they can be fixed at once.
package config
