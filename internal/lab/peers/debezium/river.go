package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/weir-relay/weir/internal/lab/process"
)

// riverCommand, as the first argument, makes this program River's process.
const riverCommand = "river"

// intoRiverSQL inserts jobs and notifies the workers, as River's client does.
const intoRiverSQL = `,
     jobs AS (INSERT INTO river_job (kind, args, max_attempts) SELECT 'event', payload, 25 FROM events)
SELECT pg_notify('public.river_insert', '{"queue": "default"}')`

// riverQueue is River, with a worker that posts each job to the webhook.
type riverQueue struct{ turn *turn }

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
	output, err := openLog(r.turn.home)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	command := exec.Command(self, riverCommand, r.turn.database, r.turn.address)
	command.Stdout = output
	command.Stderr = output
	return process.StartOther(command)
}

func (r riverQueue) warmUp(ctx context.Context) error { return r.turn.warmUpBriefly(ctx) }

func (r riverQueue) finished(ctx context.Context) (bool, error) {
	return r.turn.ask(ctx, `SELECT NOT EXISTS (SELECT FROM river_job WHERE state IN ('available', 'running', 'retryable'))`)
}

// resumable is false, since the jobs of a killed process wait for an hour.
func (r riverQueue) resumable() bool { return false }

// eventJob has no fields, since the worker posts a job's arguments as they are.
type eventJob struct{}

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
		FetchCooldown:     2 * time.Millisecond,
		FetchPollInterval: 20 * time.Millisecond,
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
