package weir_test

import (
	"context"
	"fmt"
	"os"

	"github.com/weir-relay/weir"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// All of weir, and lanes of type printer.
func ExampleMain() {
	printer := relay.ExporterFunc(func(_ context.Context, item *machine.Item) error {
		_, err := fmt.Printf("%s %s\n", item.Identifier(), item.Payload)
		return err
	})
	os.Exit(weir.Main(printer.Type("printer")))
}
