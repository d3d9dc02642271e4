package main

import (
	"context"
	"encoding/json"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/lab/floor"
)

// floorPeer returns a prototype that has weir's design and does less: the bound of each of weir's figures.
func floorPeer() peer {
	return peer{
		name:     "floor",
		settings: "WAL, claim, POST, settle; a bare table",
		prepare:  creates(floor.Bare.Create),
		producer: insertsInto("weir_floor.items"),
		work:     floorWork,
		open:     `SELECT EXISTS (SELECT FROM (SELECT done FROM weir_floor.items ORDER BY id DESC) newest WHERE NOT done)`,
		finished: `SELECT max(pg_xact_commit_timestamp(xmin)), count(*) FILTER (WHERE done) FROM weir_floor.items`,
	}
}

// floorOnWeirsTables returns the same prototype behind weir's enqueue: what the schema costs, without weir's relay.
func floorOnWeirsTables() peer {
	p := weir()
	migrate := p.prepare
	p.name, p.settings, p.keepsSlot = "floor", "the same on weir's tables", false
	p.prepare = func(ctx context.Context, pool *pgxpool.Pool) error {
		if err := migrate(ctx, pool); err != nil {
			return err
		}
		return creates(floor.Weirs.Create)(ctx, pool)
	}
	p.work = func(ctx context.Context, pool *pgxpool.Pool, to target) error {
		return floor.Weirs.Run(ctx, pool.Config().ConnString(), func(ctx context.Context, payload json.RawMessage) error {
			var event struct {
				Value int64 `json:"value,string"`
			}
			if err := json.Unmarshal(payload, &event); err != nil {
				return err
			}
			return to.do(ctx, newItem(event.Value))
		})
	}
	return p
}

func floorWork(ctx context.Context, pool *pgxpool.Pool, to target) error {
	return floor.Bare.Run(ctx, pool.Config().ConnString(), func(ctx context.Context, payload json.RawMessage) error {
		var it item
		if err := json.Unmarshal(payload, &it); err != nil {
			return err
		}
		return to.do(ctx, it)
	})
}
