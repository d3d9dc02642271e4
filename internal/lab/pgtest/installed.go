package pgtest

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// image is the stopped server of which Installed makes copies. Main removes it.
var image struct {
	once    sync.Once
	cluster *postgres.Cluster
	err     error
}

// Installed is like Cluster, but the database postgres has weir's schema, and it starts in a tenth of the time. All such
// servers are copies of one installation, so a test that compares two installations needs Cluster.
func Installed(t testing.TB, settings map[string]string) *postgres.Cluster {
	t.Helper()
	return own(t, func(ctx context.Context) (*postgres.Cluster, error) {
		image.once.Do(func() {
			image.cluster, image.err = postgres.Start(ctx, postgres.Options{NoFsync: true})
			if image.err == nil {
				image.err = errors.Join(migrations.Up(ctx, image.cluster.URL("postgres")), image.cluster.ShutDown())
			}
		})
		if image.err != nil {
			return nil, image.err
		}
		return image.cluster.Clone(ctx, settings)
	})
}

func removeImage() error {
	if image.cluster == nil {
		return nil
	}
	return image.cluster.Stop()
}
