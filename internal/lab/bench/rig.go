package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
)

// nullLane accepts everything.
const nullLane = "type: 'null'"

// kafkaLane sends to the topic weir_bench of a broker.
func kafkaLane(broker string) string {
	return fmt.Sprintf("type: kafka\nkafka: {brokers: [%q], topic: weir_bench}", broker)
}

// rig has the steps that only these benchmarks take.
type rig struct {
	*measure.Rig
	late time.Duration // the most that a commit of a measured load began after its intended time
}

func setUp(ctx context.Context, o measure.Options) (*rig, error) {
	r, err := measure.SetUp(ctx, o)
	return &rig{Rig: r}, err
}

// errRemoteServer is for the measurements that read the CPU time of Postgres's processes.
var errRemoteServer = errors.New("the server isn't on this machine, so its processes can't be measured: leave out the database for a private cluster")

// startSending starts a relay with a lane to a sandbox. Turns whose leftovers could affect others each take a new lane.
func (r *rig) startSending(ctx context.Context, lane string, to *measure.Provider) (*process.Relay, error) {
	return r.Start(ctx, measure.RelaySettings{Name: lane, Lane: measure.StripeLane(to.Address, 64)})
}

// writeGuideSettings writes the settings that the guide begins with, for a database and a Stripe lane, and then more.
func (r *rig) writeGuideSettings(database, stripe, more string) error {
	return r.WriteSettings(fmt.Sprintf("home: production\ndatabase: {url: %q}\nlanes: {stripe: {stripe: {%s}}}\n%s", database, stripe, more))
}

// urlOf returns the private cluster's connection string for a role that has the owner's password.
func (r *rig) urlOf(role, host string) string {
	address, _ := url.Parse(r.URL) // the cluster made it
	address.User = url.UserPassword(role, r.Cluster.Files().Password)
	address.Host = cmp.Or(host, address.Host)
	return address.String()
}

// drop is deferred by a function that has created tables, with its own error.
func (r *rig) drop(ctx context.Context, sql string, err *error) {
	*err = errors.Join(*err, r.Exec(context.WithoutCancel(ctx), "drop the bench's tables", sql))
}

// ratios divides the figure of each round by that of its reference.
func ratios(figures, reference []float64) (all []float64) {
	for round, figure := range figures {
		all = append(all, measure.Ratio(figure, reference[round]))
	}
	return all
}

func median(v []float64) float64 {
	if len(v) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(v))
	return (sorted[(len(v)-1)/2] + sorted[len(v)/2]) / 2
}
