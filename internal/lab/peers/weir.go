package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/migrations"
	"github.com/weir-relay/weir/outbox"
)

// weir returns weir itself, as one of the peers to measure.
func weir() peer {
	return peer{
		name:     "weir",
		settings: "defaults",
		prepare: func(ctx context.Context, pool *pgxpool.Pool) error {
			return migrations.Up(ctx, pool.Config().ConnString())
		},
		keepsSlot: true,
		producer:  func(*pgxpool.Pool) (enqueue, error) { return enqueueWeir, nil },
		open:      `SELECT EXISTS (SELECT FROM weir.deliveries WHERE open)`,
		finished:  `SELECT max(pg_xact_commit_timestamp(xmin)), count(accepted_at) FROM weir.deliveries`,
	}
}

func enqueueWeir(ctx context.Context, tx pgx.Tx, items []item) error {
	staged := make([]outbox.Item, len(items))
	for i, it := range items {
		staged[i] = outbox.Item{
			TenantKey: "bench", SubjectRef: it.Identifier, Mode: "live", MappingVersion: "1",
			Payload: map[string]any{
				"customer": it.Customer, "meter": it.Meter, "value": strconv.FormatInt(it.Number, 10), "timestamp": it.Timestamp,
			},
		}
	}
	_, err := outbox.Enqueue(ctx, tx, staged...)
	return err
}

// startWeir starts a relay whose lane sends to the receiver at url, or accepts everything if url is "". more are
// further lines of its configuration.
func startWeir(o options, database, url string, more ...string) (*process.Relay, error) {
	lane := "type: 'null'"
	if url != "" {
		lane = "type: stripe\n    stripe:\n      key: rk_live_peers\n      url: " + url
	}
	config := filepath.Join(o.dir, "weir.yaml")
	text := fmt.Sprintf("home: production\ndatabase:\n  url: %s\nlanes:\n  stripe:\n    %s\n", database, lane)
	if err := os.WriteFile(config, []byte(text+strings.Join(more, "\n")), 0o600); err != nil {
		return nil, err
	}
	return process.StartListening(process.Options{Program: o.weir, Config: config, Home: o.dir, Log: o.log})
}

// makeSlot starts a relay until it has created its slot: a relay that is in use has one.
func makeSlot(ctx context.Context, o options, database string) error {
	relay, err := startWeir(o, database, "")
	if err != nil {
		return err
	}
	if err := relay.AwaitStreaming(ctx); err != nil {
		relay.Kill() //nolint:errcheck // the first error says more
		return fmt.Errorf("start weir: %w", err)
	}
	return relay.Stop()
}

// dropSlot drops the slots that relays have left behind: a database with a slot can't be dropped. A slot stays active
// for a moment after its reader has ended, and a temporary one then goes by itself.
func dropSlot(ctx context.Context, pool *pgxpool.Pool) error {
	ctx, cancel := limited(ctx, 0)
	defer cancel()
	return wait.Until(ctx, 10*time.Millisecond, func() (bool, error) {
		found, err := pool.Exec(ctx, `
SELECT CASE WHEN NOT active AND NOT temporary THEN pg_drop_replication_slot(slot_name) END
  FROM pg_replication_slots
 WHERE database = current_database()`)
		return found.RowsAffected() == 0, err
	})
}
