package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

// idleTotals are what a peer has cost since the server's start.
type idleTotals struct {
	statements int
	bytes      int64
	cpu        time.Duration
}

// watchIdle has a peer send some items and rest, and then watches it for as long again. The server's log counts the
// statements, and a proxy the traffic.
func (t *turn) watchIdle(ctx context.Context, f *figures) error {
	if err := t.enqueue(ctx, past); err != nil {
		return err
	}
	if err := t.administer(ctx, "ALTER DATABASE "+t.name+" SET log_statement = 'all'"); err != nil {
		return err
	}
	server := t.pool.Config().ConnConfig
	address := fmt.Sprint(server.Host, ":", server.Port)
	between, err := proxy.New(address)
	if err != nil {
		return err
	}
	t.undo.DeferFunc(between.Close)
	t.detour = strings.Replace(t.url(), address, between.Address(), 1)
	if err := t.deliver(ctx, backlog{}); err != nil {
		return err
	}
	before, err := t.totalsAfterRest(ctx, between)
	if err != nil {
		return err
	}
	after, err := t.totalsAfterRest(ctx, between)
	const load = "nothing to do"
	seconds := t.idle.Seconds()
	f.add(column{Name: "statements/s", Load: load}, float64(after.statements-before.statements)/seconds)
	f.add(column{Name: "GB a month", Load: load}, float64(after.bytes-before.bytes)/seconds*30*24*3600/1e9)
	f.add(column{Name: "connections", Load: load}, float64(between.Connections()))
	f.add(column{Name: "CPU ms/s", Load: load}, float64((after.cpu-before.cpu).Milliseconds())/seconds)
	return err
}

func (t *turn) totalsAfterRest(ctx context.Context, between *proxy.Proxy) (idleTotals, error) {
	if err := wait.For(ctx, t.idle); err != nil {
		return idleTotals{}, err
	}
	cpu, err := t.cpu(ctx)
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
