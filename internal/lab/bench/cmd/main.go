// Command bench runs the benchmarks for weir's developers: see ../README.md.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/lab/bench"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	root := func(a *kit.App) *cobra.Command { return a.Root(bench.Command()) }
	code := kit.New(os.Stdin, os.Stdout, os.Stderr, nil).Execute(ctx, root, os.Args[1:])
	stop()
	os.Exit(code)
}
