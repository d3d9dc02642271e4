package daemon

import (
	"context"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/config"
	"github.com/weir-relay/weir/internal/connect"
	"github.com/weir-relay/weir/usage/ingest"
)

// forgetEvents removes the ids of events that are older than window.
func forgetEvents(ctx context.Context, pool *connect.Pool, window time.Duration, log *slog.Logger) {
	n, err := ingest.Forget(ctx, pool, window)
	switch {
	case ctx.Err() != nil:
		return
	case err != nil:
		log.Warn("old events are not forgotten; trying again later", "error", err)
	case n > 0:
		log.Debug("forgot old events", "events", n)
	}
}

// pruneInbox removes old records of the consumers in c.
func pruneInbox(ctx context.Context, pool *connect.Pool, c config.Inbox, log *slog.Logger) {
	for name, consumer := range c.Consumers {
		n, err := inbox.Forget(ctx, pool, name, consumer.Keep)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			log.Warn("the inbox is not pruned; trying again later", "consumer", name, "error", err)
		case n > 0:
			log.Info("pruned the inbox", "consumer", name, "messages", n)
		}
	}
}

// hourly calls do now and every hour, until ctx ends.
func hourly(ctx context.Context, do func(context.Context)) {
	tick := time.NewTicker(time.Hour)
	defer tick.Stop()
	for {
		do(ctx)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
