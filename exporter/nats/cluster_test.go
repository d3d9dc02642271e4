package nats

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/machine"
)

// cluster starts three servers that replicate streams.
func cluster(t *testing.T) map[string]*broker {
	t.Helper()
	ports, routes := make([]int, 3), make([]string, 3)
	for i := range ports {
		port, err := postgres.FreePort()
		if err != nil {
			t.Fatal(err)
		}
		ports[i], routes[i] = port, fmt.Sprintf(`"nats://127.0.0.1:%d"`, port)
	}
	all := map[string]*broker{}
	for i, port := range ports {
		name := fmt.Sprintf("server-%d", i)
		all[name] = start(t, fmt.Sprintf(`server_name: %q, cluster {name: cluster, listen: "127.0.0.1:%d", routes: [%s]}`, name, port, strings.Join(routes, ", ")))
	}
	return all
}

// A cluster that loses the stream's leader has every item once, and the lane goes on with the next leader.
func TestLeaderIsLost(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Parallel()
	all := cluster(t)
	s := Defaults()
	s.Timeout = time.Second
	for _, b := range all {
		one := b.settings()
		s.Servers, s.Stream, s.Subject = append(s.Servers, one.Servers...), one.Stream, one.Subject
	}
	stream := all["server-0"].stream(t, func(c *jetstream.StreamConfig) { c.Replicas = 3 })
	leader := all[stream.CachedInfo().Cluster.Leader]
	e := connect(t, s)

	const items = 200
	var stopping sync.WaitGroup
	var place map[string]string
	for i := range items {
		if i == items/2 {
			place = e.Place()
			stopping.Go(leader.stop)
		}
		eventually(t, func(ctx context.Context) error {
			if o := e.Deliver(ctx, []machine.Item{newItem(fmt.Sprint(i))})[0]; o.Kind != exporter.Accepted {
				return fmt.Errorf("got %+v", o)
			}
			return nil
		})
	}
	stopping.Wait()

	later := connect(t, s)
	eventually(t, func(ctx context.Context) error {
		if o := later.Deliver(ctx, []machine.Item{newItem("0")})[0]; o.Code != exporter.Duplicate {
			return fmt.Errorf("got %+v", o)
		}
		found, err := later.current.Load().js.Stream(ctx, s.Stream)
		if err == nil && found.CachedInfo().State.Msgs != items {
			err = fmt.Errorf("the stream has %d messages, want %d", found.CachedInfo().State.Msgs, items)
		}
		return err
	})
	if got := later.Place(); !maps.Equal(got, place) {
		t.Errorf("it seems to be another stream: got %v, before %v", got, place)
	}
}
