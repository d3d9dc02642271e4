package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/weir-relay/weir/internal/trial/process"
)

// riverCommand, as the first argument, makes this program River's process.
const riverCommand = "river"

// These are the intervals of River's own benchmark.
const (
	riverCooldown = 2 * time.Millisecond
	riverPoll     = 20 * time.Millisecond
)

// intoRiverSQL inserts a backlog, which the workers find by polling.
const intoRiverSQL = `
INSERT INTO river_job (kind, args, max_attempts) SELECT 'event', payload, 25 FROM events`

// riverQueue is River, with a worker that posts each job to the webhook.
type riverQueue struct {
	turn     *turn
	producer *river.Client[pgx.Tx]
}

func newRiverQueue(t *turn) (riverQueue, error) {
	producer, err := river.NewClient(riverpgxv5.New(t.pool), &river.Config{FetchCooldown: riverCooldown})
	return riverQueue{turn: t, producer: producer}, err
}

// commit inserts a row of the application, and a job through River's client, which also wakes the workers.
func (r riverQueue) commit(ctx context.Context, conn *pgx.Conn, number int) error {
	statement := fmt.Sprintf(eventsSQL, "VALUES ($1)", tenants) + ` SELECT payload FROM events`
	return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		var job eventJob
		if err := tx.QueryRow(ctx, statement, number).Scan(&job.RawMessage); err != nil {
			return err
		}
		_, err := r.producer.InsertTx(ctx, tx, job, nil)
		return err
	})
}

func (r riverQueue) prepare(ctx context.Context) error {
	migrator, err := rivermigrate.New(riverpgxv5.New(r.turn.pool), &rivermigrate.Config{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	_, err = migrator.Migrate(ctx, rivermigrate.DirectionUp, nil)
	return err
}

func (r riverQueue) start() (*process.Relay, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return startIn(r.turn.home, exec.Command(self, riverCommand, r.turn.database, r.turn.address))
}

func (r riverQueue) warmUp(ctx context.Context) error { return r.turn.warmUpBriefly(ctx) }

func (r riverQueue) finished(ctx context.Context) (bool, error) {
	return r.turn.ask(ctx, `SELECT NOT EXISTS (SELECT FROM river_job WHERE state IN ('available', 'running', 'retryable'))`)
}

// resumable is false, since the jobs of a killed process wait for an hour.
func (r riverQueue) resumable() bool { return false }

// eventJob is a job whose arguments are an item's payload.
type eventJob struct{ json.RawMessage }

func (eventJob) Kind() string { return "event" }

// runRiver works until ctx ends, with the settings of River's own benchmark.
func runRiver(ctx context.Context, databaseURL, webhookURL string) error {
	const mostWorkers = 2000
	pool, err := pgxpool.New(ctx, databaseURL)
	if err != nil {
		return err
	}
	defer pool.Close()
	poster := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: mostWorkers}, Timeout: 10 * time.Second}
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(_ context.Context, job *river.Job[eventJob]) error {
		response, err := poster.Post(webhookURL, "application/json", bytes.NewReader(job.EncodedArgs))
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("post job %d: %s", job.ID, response.Status)
		}
		return nil
	}))
	client, err := river.NewClient(riverpgxv5.New(pool), &river.Config{
		FetchCooldown:     riverCooldown,
		FetchPollInterval: riverPoll,
		Queues:            map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: mostWorkers}},
		Workers:           workers,
	})
	if err != nil {
		return err
	}
	if err := client.Start(ctx); err != nil {
		return err
	}
	<-client.Stopped()
	return nil
}
