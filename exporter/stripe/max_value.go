package stripe

import (
	"context"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// Limiting returns an Exporter that asks hold about each event's meter and value, from several goroutines. If hold returns
// an outcome, the item gets that outcome instead of being sent.
func (e *Exporter) Limiting(hold func(ctx context.Context, item *machine.Item, meter, value string) *exporter.Outcome) *Exporter {
	limiting := *e
	limiting.limit = hold
	limiting.stream = newStream(&limiting)
	return &limiting
}
