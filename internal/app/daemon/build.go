package daemon

import (
	"runtime"
	"strconv"

	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/migrations"
)

// scrape gives the metrics of the process: what weir version says, and the size of its list.
func (with Config) scrape(m metric.Scrape) {
	build := m.Series("build_info",
		"Always 1. The labels name this program's version, and the latest migration that it contains.",
		"goversion", "migrations", "revision", "version")
	build(1, runtime.Version(), strconv.FormatInt(migrations.Latest(), 10), with.Revision, with.Version)
	m.Value("database_listed", float64(len(with.All)),
		"Databases in the configuration, including those that other relays serve.")
}
