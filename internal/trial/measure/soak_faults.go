package measure

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
)

// Each third of a soak has its own trouble, so that the report over time tells their effects apart: a kill in the middle
// of the first, the old snapshot during the second, and an outage from the start of the last.

func (o SoakOptions) hasFaults() bool { return o.Kill || o.Outage > 0 }

// killRelay ends the relay that streams with SIGKILL, and starts another one at once.
func (m *soaking) killRelay(ctx context.Context) error {
	if err := wait.For(ctx, m.load.Duration/6); err != nil {
		return err
	}
	place := max(0, slices.IndexFunc(m.relays, func(relay *process.Relay) bool { return relay.Streams(ctx) }))
	if err := m.account(ctx, m.relays[place]); err != nil {
		return err
	}
	if err := m.awaitItemsInFlight(ctx); err != nil {
		return err
	}
	m.Step("killing a relay")
	if err := m.replaceRelay(ctx, place); err != nil {
		return err
	}
	return awaitStatus(ctx, m.relays[place])
}

// awaitItemsInFlight waits for the moment at which a kill does most harm. If items are rare, it gives up soon.
func (m *soaking) awaitItemsInFlight(ctx context.Context) error {
	return AwaitOrGiveUp(ctx, 3*time.Second, 10*time.Millisecond, func() (bool, error) {
		return fetch.Value[bool](ctx, m.Pool, "look for items in flight",
			`SELECT EXISTS (SELECT FROM weir.deliveries WHERE open AND exporter = $1 AND state = 'leased')`, WeirLane)
	})
}

func (m *soaking) replaceRelay(ctx context.Context, place int) error {
	m.replacing.Lock()
	defer m.replacing.Unlock()
	if err := m.relays[place].Kill(); err != nil {
		return err
	}
	m.killedAt = time.Now()
	successor, err := m.Launch(ctx, m.settings())
	if err != nil {
		return err
	}
	m.relays[place] = successor
	return nil
}

// takeDown makes the provider unreachable for the length of the outage.
func (m *soaking) takeDown(ctx context.Context, provider usageProvider) error {
	if err := wait.For(ctx, 2*m.load.Duration/3); err != nil {
		return err
	}
	m.Step("taking the provider down for " + units.Duration(m.load.Outage))
	provider.Down(true)
	defer provider.Down(false)
	return wait.For(ctx, m.load.Outage)
}

// isDown reports whether the outage lasts, so long after the start.
func (o SoakOptions) isDown(after time.Duration) bool {
	begins := 2 * o.Duration / 3
	return after >= begins && after < begins+o.Outage
}
