package rehearsal

import (
	"slices"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
)

// Settings reads production's file for the test database at url. It reads no secret, and skips the settings of the
// destinations that don't bill, of which production may have some in its environment.
func Settings(file, url string) (*config.Config, error) {
	types := lanes.Types(lanes.UnreadBrokers()...)
	webhook := slices.IndexFunc(types, func(t exporter.Type) bool { return t.Name == "webhook" })
	types[webhook] = config.Unread("webhook")[0]
	return config.Load(config.Sources{Types: types, File: file, TestDatabase: config.DSN(url)})
}
