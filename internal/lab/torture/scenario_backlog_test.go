package torture

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/trial/process"
)

// A million items wait when the relay starts, and a transaction of 200,000 comes while it works.
func TestScenarioBacklog(t *testing.T) {
	slow(t)
	const (
		waiting = 1_000_000
		large   = 200_000
		bound   = 36 << 20 // beside the program's file, of which 27 MiB or more are mapped
	)
	dir := t.TempDir()
	a := open(t, Options{Program: build(t), Dir: dir})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	if err := a.database(ctx, "backlog"); err != nil {
		t.Fatal(err)
	}
	pool, err := pgxpool.New(ctx, a.cluster.URL("backlog"))
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	insert := func(from, to int) {
		t.Helper()
		_, err := pool.Exec(ctx, `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 'bulk', n::text, 'bulk', 'test', '1', '{}' FROM generate_series($1::int, $2::int) n`, from, to)
		if err != nil {
			t.Fatal(err)
		}
	}
	insert(1, waiting)
	listen, err := process.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	config := filepath.Join(dir, "weir.yaml")
	text := fmt.Sprintf("database:\n  url: %s\nhttp:\n  listen: %s\nlanes:\n  bulk:\n    type: \"null\"\n", a.cluster.URL("backlog"), listen)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	begun := time.Now()
	relay, err := process.Start(process.Options{Program: a.options.Program, Config: config, Home: dir, Listen: listen, Log: io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := relay.Stop(); err != nil {
			t.Error(err)
		}
	}()
	if err := relay.AwaitStreaming(ctx); err != nil {
		t.Fatal(err)
	}
	insert(waiting+1, waiting+large)
	err = relay.Await(ctx, func() (bool, error) {
		var open bool
		err := pool.QueryRow(ctx, `SELECT EXISTS (SELECT FROM weir.deliveries WHERE open)`).Scan(&open)
		return !open, err
	})
	if err != nil {
		t.Fatal(err)
	}
	took := time.Since(begun)
	err = relay.Await(ctx, func() (bool, error) {
		n, err := relay.Metric(ctx, "weir_items", `exporter="bulk",state="accepted"`)
		return n == waiting+large, err
	})
	if err != nil {
		t.Fatal(err)
	}
	cost, err := relay.Cost()
	if err != nil {
		t.Skipf("what the relay takes can't be read here: %v", err)
	}
	t.Logf("%d items in %v; RSS %.1f MiB at most, CPU %v", waiting+large, took.Round(time.Millisecond), float64(cost.MaxRSS)/(1<<20), cost.CPU)
	t.Logf("of those, the program's file has %d MiB", cost.Mapped>>20)
	if own := cost.MaxRSS - cost.Mapped; own > bound {
		t.Errorf("%d bytes of its own at most, need less than %d", own, bound)
	}
}
