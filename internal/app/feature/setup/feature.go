// Package setup is weir init. It guesses from an application's tables what is to be billed to whom, and has the other
// commands set that up:
//
//	catalog ─▶ proposal ─▶ weir.yaml, migrate up, usage meters
//
// Every guess is the value of a flag, so the command that a proposal prints repeats it on any copy of the schema. Each
// step leaves alone what exists, so after a failure the same command goes on.
package setup

import (
	"github.com/weir-relay/weir/internal/app/kit"
)

// Feature returns its command.
func Feature() kit.Feature {
	return kit.Feature{Commands: kit.Commands{kit.SetUp: {initCommand()}}}
}
