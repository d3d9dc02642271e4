package main

import (
	"bytes"
	"context"
	"errors"
	"net/url"
	"os"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

// idleCost is what a peer costs that has nothing to do.
type idleCost struct {
	statements  float64 // a second
	gigabytes   float64 // in 30 days, in both directions together
	connections float64
	cpu         float64 // of Postgres and the peer, in milliseconds a second
}

// idleTotals are the same since the server's start.
type idleTotals struct {
	statements int
	bytes      int64
	cpu        time.Duration
}

// watchIdle has a peer send some items and rest, and then watches it for as long again. The server's log counts the
// statements, and a proxy the traffic.
func (b *bench) watchIdle(ctx context.Context, p peer) (_ idleCost, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience+2*b.idle)
	defer cancel()
	t, err := b.begin(ctx, p)
	if err != nil {
		return idleCost{}, err
	}
	defer func() { err = errors.Join(err, t.end(context.WithoutCancel(ctx))) }()
	if err := t.enqueue(ctx, past); err != nil {
		return idleCost{}, err
	}
	if err := b.administer(ctx, "ALTER DATABASE "+t.name+" SET log_statement = 'all'"); err != nil {
		return idleCost{}, err
	}

	database, err := url.Parse(t.url())
	if err != nil {
		return idleCost{}, err
	}
	between, err := proxy.New(database.Host)
	if err != nil {
		return idleCost{}, err
	}
	defer between.Close()
	database.Host = between.Address()
	t.detour = database.String()

	b.receiver.reset(0)
	w, err := t.start(b.receiver.url, false)
	if err != nil {
		return idleCost{}, err
	}
	defer func() { err = errors.Join(err, w.Stop()) }()
	if err := t.done(ctx, w); err != nil {
		return idleCost{}, err
	}
	before, err := t.totalsAfterRest(ctx, w, between)
	if err != nil {
		return idleCost{}, err
	}
	after, err := t.totalsAfterRest(ctx, w, between)
	seconds := b.idle.Seconds()
	return idleCost{
		statements:  float64(after.statements-before.statements) / seconds,
		gigabytes:   float64(after.bytes-before.bytes) / seconds * 30 * 24 * 3600 / 1e9,
		connections: float64(between.Connections()),
		cpu:         float64((after.cpu - before.cpu).Milliseconds()) / seconds,
	}, err
}

func (t *turn) totalsAfterRest(ctx context.Context, w worker, between *proxy.Proxy) (idleTotals, error) {
	if err := wait.For(ctx, t.idle); err != nil {
		return idleTotals{}, err
	}
	cpu, err := t.cpu(ctx, w)
	if err != nil {
		return idleTotals{}, err
	}
	log, err := os.ReadFile(t.cluster.Log())
	return idleTotals{
		statements: bytes.Count(log, []byte("LOG:  statement: ")) + bytes.Count(log, []byte("LOG:  execute ")),
		bytes:      between.Passed(proxy.ToServer) + between.Passed(proxy.ToClient),
		cpu:        cpu,
	}, err
}
