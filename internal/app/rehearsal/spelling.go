package rehearsal

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// EventNames returns the provider's names of the configured meters and features, sorted.
func EventNames(c *config.Config) []string {
	var names []string
	for meter := range c.Usage.Meters {
		names = append(names, c.Event(meter))
	}
	for lane := range c.Lanes {
		names = slices.AppendSeq(names, maps.Values(c.Features(lane)))
	}
	return ledger.Names(names)
}

// checkMeters names the lines whose meter is a misspelling of a configured one. Any other name may be right, since an
// outbox row needs no setting for its meter.
func (b *Bill) checkMeters(c *config.Config) {
	known := EventNames(c)
	for lane := range c.Lanes {
		known = ledger.Names(known, c.Account(lane).Meters)
	}
	for _, l := range b.Lines {
		if meant := setting.Nearest(l.Meter, known); meant != "" && !slices.Contains(known, l.Meter) {
			b.lacks("%s of customer %q is for the meter %q, which the settings lack: did you mean %s? "+
				"If the provider has both meters, add the missing one to the settings", l.Quantity, l.Customer, l.Meter, meant)
		}
	}
}

// checkDimensions names the events that have a misspelling in place of a dimension. Of any other unknown key it only
// warns, as weir status does: a test has too few events to show whether the dimension is left out on purpose.
func (b *Bill) checkDimensions(ctx context.Context, db *admin.Database) error {
	found, err := count.FindMisnamedDimensions(ctx, db, db.Settings.Usage.Meters)
	for _, e := range found {
		if !misspells(e.Misnamed) {
			db.Logger.Warn("usage lacks a dimension, and has a JSON key that its meter doesn't know: check the spelling",
				"meter", e.Meter, "dimension", e.Dimension, "unknown_key", e.Key)
			continue
		}
		b.lacks("usage of meter %q has the key %q instead of the dimension %q, so it would be billed without that dimension",
			e.Meter, e.Key, e.Dimension)
	}
	return err
}

// misspells reports whether the key resembles the dimension, as modle, Model and model_name resemble model.
func misspells(m payload.Misnamed) bool {
	key := strings.ToLower(m.Key)
	dimension := strings.ToLower(m.Dimension)
	return setting.Nearest(m.Key, []string{m.Dimension}) != "" || strings.HasPrefix(key, dimension) || strings.HasPrefix(dimension, key)
}
