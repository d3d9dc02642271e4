package weir_test

import (
	"context"
	"fmt"
	"os"

	"github.com/weir-relay/weir"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// orderPlacedSQL enqueues an item.
const orderPlacedSQL = `
INSERT INTO weir.outbox (exporter, tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
VALUES ('events', 'acme', 'order.placed', 'o_17', 'test', '1', '{"order": "o_17"}')`

// All of weir, and lanes of type printer.
func ExampleMain() {
	// Leave these lines out: your program gets its arguments from its command line.
	url, drop := pgtest.ExampleDatabase(orderPlacedSQL)
	defer drop()
	settings, remove := pgtest.ExampleSettings(`lanes: {events: {type: printer}}`)
	defer remove()
	os.Args = []string{"weir", "run", "--once", "--config", settings, "--database-url", url}

	printer := relay.ExporterFunc(func(_ context.Context, item *machine.Item) error {
		_, err := fmt.Printf("%s %s\n", item.SubjectKind, item.Payload)
		return err
	})
	code := weir.Main(printer.Type("printer"))
	fmt.Println("exit code:", code) // in your program: os.Exit(code)
	// Output:
	// order.placed {"order": "o_17"}
	// exit code: 0
}
