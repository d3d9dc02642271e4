package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/peers/checkout"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/script"
)

// measure measures all peers in turns: in each round, each has a turn for each rate, and one each for a busy server,
// drain and calls. Another peer begins each round, so that a change of the machine's speed affects them all.
func measure(ctx context.Context, o options) (_ *result, err error) {
	b := &bench{options: o}
	chosen, err := b.chosen()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	if err := b.open(ctx); err != nil {
		return nil, err
	}
	r := newResult(o, b.cluster.Major(), chosen)
	for round := range o.rounds {
		for i := range chosen {
			at := (round + i) % len(chosen)
			p, figures := chosen[at], r.Peers[at]
			b.progress(fmt.Sprintf("round %d of %d: %v", round+1, o.rounds, p))
			before, err := readTicks()
			if err != nil {
				return nil, err
			}
			if err := b.round(ctx, p, figures); err != nil {
				return nil, fmt.Errorf("%v: %w", p, err)
			}
			after, err := readTicks()
			if err != nil {
				return nil, err
			}
			r.Stolen[round] = max(r.Stolen[round], after.stolenSince(before))
		}
	}
	r.finish()
	return r, nil
}

type options struct {
	weir        string    // weir's executable; "": compile it
	postgresDir string    // where the cluster has its folder; "": in memory
	rates       []float64 // latency: items a second
	slice       time.Duration
	busy        int           // latency: rows that the application inserts beside the items
	items       int           // drain: of a backlog
	delay       time.Duration // calls: how long each response takes
	calls       int           // calls: of a backlog
	idle        time.Duration // how long a peer is watched that has nothing to do
	rounds      int           // number of turns for each peer
	only        string        // an expression that selects peers by name and settings; "": all

	dir      string    // the run's folder; set by measure
	log      io.Writer // receives the output of the peers
	progress func(step string)
}

// busyRate is the items a second beside the application's bulk.
const busyRate = 100

// patience limits the time of a turn.
const patience = 3 * time.Minute

// bench is the state of a measurement.
type bench struct {
	options
	script.Cleanup
	cluster  *postgres.Cluster
	receiver *receiver
	turns    int
}

// round measures one peer in one round.
func (b *bench) round(ctx context.Context, p peer, f *figures) (err error) {
	take := func(what string, wanted bool, extra time.Duration, do func(context.Context, *turn) error) {
		if wanted && err == nil {
			err = fetch.Wrap(what, b.take(ctx, p, extra, do))
		}
	}
	for _, rate := range b.rates {
		take("latency", true, 0, func(ctx context.Context, t *turn) error { return t.latency(ctx, f, rate, 0) })
	}
	take("latency on a busy server", b.busy > 0, 0, func(ctx context.Context, t *turn) error {
		return t.latency(ctx, f, busyRate, b.busy)
	})
	take("drain", b.items > 0, 0, func(ctx context.Context, t *turn) error {
		return t.drain(ctx, f, backlog{items: b.items, idle: true})
	})
	take("calls", b.calls > 0, 0, func(ctx context.Context, t *turn) error {
		return t.drain(ctx, f, backlog{items: b.calls, delay: b.delay})
	})
	take("idle", b.idle > 0, 2*b.idle, func(ctx context.Context, t *turn) error { return t.watchIdle(ctx, f) })
	return err
}

// chosen returns weir and the selected peers.
func (b *bench) chosen() ([]peer, error) {
	asked, err := regexp.Compile("(?i)" + b.only)
	if err != nil {
		return nil, fmt.Errorf("-only: %w", err)
	}
	all := peers()
	chosen := all[:1]
	for _, p := range all[1:] {
		if asked.MatchString(p.String()) {
			chosen = append(chosen, p)
		}
	}
	return chosen, nil
}

func (b *bench) open(ctx context.Context) (err error) {
	if b.dir, err = b.TempDir("weir-peers-"); err != nil {
		return err
	}
	if b.weir == "" {
		b.progress("building weir")
		if b.weir, err = checkout.Build(ctx, b.dir); err != nil {
			return err
		}
	}
	b.progress("preparing Postgres")
	b.cluster, err = postgres.Start(ctx, postgres.Options{
		Dir: b.postgresDir, SharedBuffers: "512MB",
		Settings: map[string]string{
			"track_commit_timestamp": "on",
			// No checkpoints: each would slow down only the peer whose turn it is.
			"max_wal_size":       "8GB",
			"checkpoint_timeout": "1h",
		},
	})
	if err != nil {
		return err
	}
	b.Defer(b.cluster.Stop)
	b.receiver = receive()
	b.DeferFunc(b.receiver.Close)
	return nil
}
