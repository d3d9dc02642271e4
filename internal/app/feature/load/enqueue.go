package load

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/billing/bulk"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/outbox"
)

// enqueueCommand returns weir enqueue, which loads items from a file into the outbox.
func enqueueCommand() *kit.Command {
	var o enqueueOptions
	c := &kit.Command{
		Use:   "enqueue [FILE|-]",
		Short: "Enqueue items from an NDJSON or CSV file",
		Long: `Enqueue items from NDJSON, a JSON array, or CSV with a header. weir detects how the file is
written. If it can be read in two ways, nothing is enqueued, and the message names a flag.

The keys or columns are tenant_key, subject_kind, subject_ref, exporter, destination_account,
mode, mapping_version, payload, order_key, source, traceparent and quarantine_reason. In CSV,
a column such as payload.customer or payload.dimensions.model sets that key of the payload. Its
value is always a string, so that numbers keep all their digits.

The first seven keys identify an item. You can enqueue the same file again, after a crash or by
mistake: items that already exist don't change. An invalid line is reported with its number, and
the other lines are still enqueued. A payload that is malformed for Stripe is invalid too. Before
it enqueues anything, weir warns of payload keys that are never sent to a billing provider, and of
timestamps that the provider won't accept.

To send existing items somewhere else, you can also enqueue the output of weir list --json.`,
		Example: `  weir enqueue usage.ndjson
  weir enqueue usage.csv --mode live --errors bad.ndjson
  psql -c "COPY (…) TO STDOUT CSV HEADER" | weir enqueue - --dry-run`,
		Args: cobra.MaximumNArgs(1),
		On:   kit.NoDatabase,
		Run:  o.run,
	}
	o.loading.flags(c, wording{things: "items", done: "enqueued", kept: "in the outbox", other: "another payload"})
	c.BoolVar(&o.example, "example", false, "enqueue made-up usage of 50 customers instead of a file")
	d := &o.defaults
	c.StringVar(&d.TenantKey, "tenant-key", "", "tenant_key for lines without one")
	c.StringVar(&d.SubjectKind, "subject-kind", "", "subject_kind for lines without one (default: usage)")
	c.StringVar(&d.Exporter, "exporter", "", "exporter for lines without one (default: stripe)")
	c.StringVar(&d.DestinationAccount, "destination-account", "", "destination_account for lines without one")
	c.StringVar(&d.Mode, "mode", "", "mode for lines without one: live or test")
	c.StringVar(&d.MappingVersion, "mapping-version", "", "mapping_version for lines without one (default: 1)")
	c.StringVar(&d.Source, "source", "", "source for lines without one")
	return c
}

// enqueueOptions holds the flags of enqueue.
type enqueueOptions struct {
	loading
	example  bool
	defaults outbox.Item
}

func (o *enqueueOptions) run(ctx context.Context, a *kit.App) error {
	target := &bulk.Enqueue{
		Defaults: o.defaults,
		Bills:    billingLanes(a),
		Notice:   func(text string) { a.Stderr.Say("%s", text) },
	}
	if !o.example {
		return loadFile(ctx, a, o.loading, bulk.Items, target)
	}
	if len(a.Args) > 0 || o.Format != "" {
		return action.Inputf("--example generates the items: remove the file and --format")
	}
	usage, err := example(ctx, a, o.dryRun, o.defaults)
	if err != nil {
		return err
	}
	return load(ctx, a, o.loading, "-", usage, bulk.Items, target)
}

// billingLanes returns whether a lane sends to a billing provider. A producer's host may lack the relays' settings, so a
// lane that they don't have is known by its name.
func billingLanes(a *kit.App) func(lane string) bool {
	c, err := a.Load() // the connection reports an error
	return func(lane string) bool {
		if err == nil && c.Lanes[lane] != nil {
			return c.Bills(lane)
		}
		return provider.Of(lane).Bills()
	}
}
