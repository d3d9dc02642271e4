// Package weir is the program weir, for programs that add exporters of their own:
//
//	func main() { os.Exit(weir.Main(carrier.Type())) }
//
// All commands are there, and a lane of type carrier works like any other. examples/exporter is a whole program.
// docs/relay/exporters.md says what an exporter is. To embed only a relay, use package relay.
//
// The package is covered by Semantic Versioning.
package weir

import (
	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/cli"
)

// Main runs weir with the process's arguments, environment and signals, and returns its exit code. Besides weir's own
// types, lanes can have the given ones.
func Main(types ...exporter.Type) int { return cli.Main(types...) }
