package cli

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/bulk"
)

// usageImportCommand returns weir usage import, which records events from a file.
func (a *app) usageImportCommand() *cobra.Command {
	var o loading
	var name string
	c := &cobra.Command{
		Use:   "import [FILE|-]",
		Short: "Record events from NDJSON or CSV",
		Long: `Record events: NDJSON, one event a line, or CSV with a header.

Keys and columns are tenant_key, meter, value, at, dimensions, key, event_id and source. In CSV
a column such as dimensions.region makes the key region of the dimensions. Each event needs its
time, at.

Running the same file again, after a crash or by mistake, changes nothing. An event is recognised
by its source and event_id, or if it has no event_id, by its line and the file's name. So give
each file a name of its own. You may add lines to a file and import it again.`,
		Example: `  weir usage import events.ndjson
  weir usage import events.csv --errors bad.ndjson
  psql -c "COPY (…) TO STDOUT" | weir usage import - --name march`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			path := "-"
			if len(args) > 0 {
				path = args[0]
			}
			if name == "" && path != "-" {
				name = filepath.Base(path)
			}
			input, size, err := a.open(path)
			if err != nil {
				return err
			}
			defer input.Close()
			return load(c.Context(), a, o, file{path, input, size}, bulk.Events, bulk.Identify(name))
		},
	}
	o.flags(c.Flags(), wording{things: "events", done: "recorded", kept: "recorded", other: "other content"})
	c.Flags().StringVar(&name, "name", "", "`name` by which lines without an event_id are recognised (default: the file's name)")
	return c
}
