// Command weir is weir for tests: it reaches nothing beyond loopback.
package main

import (
	"os"

	"github.com/weir-relay/weir"
	"github.com/weir-relay/weir/internal/lab/loopback"
)

func main() {
	loopback.Only()
	os.Exit(weir.Main())
}
