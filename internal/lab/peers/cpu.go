package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/weir-relay/weir/internal/trial/process"
)

// cpu returns the CPU time that all of Postgres and the peer's process have used.
func (t *turn) cpu(ctx context.Context) (time.Duration, error) {
	var backend int
	if err := t.pool.QueryRow(ctx, `SELECT pg_backend_pid()`).Scan(&backend); err != nil {
		return 0, err
	}
	server, err := process.FamilyCPU(backend)
	if err != nil {
		return 0, err
	}
	own, err := t.worker.Cost()
	return server + own.CPU, err
}

// mostStolen is the share of the machine's CPU time that its host may take during one peer's turns of a round.
const mostStolen = 0.02

// ticks are the machine's CPU time since it booted.
type ticks struct{ all, stolen float64 }

func readTicks() (ticks, error) {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return ticks{}, err
	}
	return parseTicks(string(text))
}

func parseTicks(text string) (ticks, error) {
	var user, nice, system, idle, iowait, irq, softirq, steal float64
	if _, err := fmt.Sscanf(text, "cpu %f %f %f %f %f %f %f %f", &user, &nice, &system, &idle, &iowait, &irq, &softirq, &steal); err != nil {
		return ticks{}, fmt.Errorf("read /proc/stat: %w", err)
	}
	return ticks{user + nice + system + idle + iowait + irq + softirq + steal, steal}, nil
}

// stolenSince returns the share of the CPU time that the host gave to other machines.
func (t ticks) stolenSince(before ticks) float64 {
	return (t.stolen - before.stolen) / max(1, t.all-before.all)
}
