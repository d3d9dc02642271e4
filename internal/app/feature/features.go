// Package feature lists the features. Each has a folder below this one.
package feature

import (
	"github.com/weir-relay/weir/internal/app/feature/apptest"
	"github.com/weir-relay/weir/internal/app/feature/bills"
	"github.com/weir-relay/weir/internal/app/feature/cleanup"
	"github.com/weir-relay/weir/internal/app/feature/items"
	"github.com/weir-relay/weir/internal/app/feature/load"
	"github.com/weir-relay/weir/internal/app/feature/setup"
	"github.com/weir-relay/weir/internal/app/feature/status"
	"github.com/weir-relay/weir/internal/app/feature/switching"
	"github.com/weir-relay/weir/internal/app/feature/trial"
	"github.com/weir-relay/weir/internal/app/feature/usage"
	"github.com/weir-relay/weir/internal/app/kit"
)

// All returns the features. Commands hold the values of their flags, so each call makes new ones.
func All() []kit.Feature {
	return []kit.Feature{
		apptest.Feature(),
		bills.Feature(),
		cleanup.Feature(),
		switching.Feature(),
		items.Feature(),
		load.Feature(),
		setup.Feature(),
		status.Feature(),
		trial.Feature(),
		usage.Feature(),
	}
}
