package weir

import (
	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/cli"
)

// Main runs weir with the process's arguments, environment and signals, and returns its exit code. Besides weir's own
// types, lanes can have the given ones.
func Main(types ...exporter.Type) int { return cli.Main(types...) }
