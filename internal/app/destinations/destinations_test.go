package destinations

import (
	"slices"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/lanes"
)

// weirtest takes the settings file of any relay.
func TestEachTypeIsKnownWithoutItsClient(t *testing.T) {
	sameName := func(a, b exporter.Type) bool { return a.Name == b.Name }
	if all, known := Types(), lanes.Types(lanes.UnreadBrokers()...); !slices.EqualFunc(all, known, sameName) {
		t.Errorf("the program has %v, and weirtest %v: correct lanes.UnreadBrokers", all, known)
	}
}
