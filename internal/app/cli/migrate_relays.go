package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/migrations"
)

// checkAllRelays returns an error if relays keep one of several databases from being migrated. Migrating only the others
// would leave an installation that neither release can serve. It leaves any other failure to that database's migration.
func checkAllRelays(ctx context.Context, a *kit.App) error {
	if !a.CoversAll() {
		return nil
	}
	all := a.DB.All
	found := make([]error, len(all))
	a.Visit(ctx, all, time.Minute, func(ctx context.Context, i int, unreachable error) {
		if unreachable == nil {
			found[i] = migrations.CheckRelays(ctx, all[i].Settings.Database.URL.Reveal())
		}
	})
	var labels []string
	var refusals kit.Alike[string]
	for i, err := range found {
		if errors.Is(err, migrations.ErrRelaysRun) {
			labels = append(labels, all[i].Label)
			refusals.Add(err.Error(), all[i].Label, kit.ErrorLine(err))
		}
	}
	if labels == nil {
		return nil
	}
	for _, refusal := range refusals.Groups {
		a.Stderr.Say("%s: %s", config.Some(refusal.Labels), refusal.First)
	}
	return fmt.Errorf("no database was changed, since relays are running in %s: stop them first", config.Some(labels))
}
