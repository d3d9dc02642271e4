package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/usage/count"
)

// usageWarnings reports usage that is counted and looks wrong.
func (d *Doctor) usageWarnings(ctx context.Context) {
	warnings, err := count.ReadWarnings(ctx, d.db)
	if err != nil {
		d.trouble("usage", err)
		return
	}
	for _, w := range warnings {
		if _, configured := d.Config.Usage.Meters[w.Meter]; configured || w.Kind != "silent" {
			d.add("usage", Warn, w.Fix, "%s", sanitize.Line(w.Problem))
		}
	}
}
