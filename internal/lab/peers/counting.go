package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/base/wait"
)

// counting is what each counter costs and loses under the same requests.
type counting []*count

// count are the results of one counter. Rates and times are those of each round.
type count struct {
	Name      string    `json:"name"`
	Rates     []float64 `json:"requests_per_second"`
	P99s      []float64 `json:"p99_ms"`
	Committed int       `json:"committed"`
	Lost      int       `json:"lost"`
}

// A request records its usage, works, and commits. One tenant of a thousand makes every fifth request.
const (
	clients  = 32
	workTime = 5 * time.Millisecond
)

// measureCounters measures all counters in turns.
func measureCounters(ctx context.Context, o options) (result counting, err error) {
	b := &bench{options: o}
	defer func() { err = errors.Join(err, b.Close()) }()
	if err := b.open(ctx); err != nil {
		return nil, err
	}
	all := counters()
	for _, c := range all {
		result = append(result, &count{Name: c.name})
	}
	for round := range o.rounds {
		for i := range all {
			at := (round + i) % len(all)
			b.progress(fmt.Sprintf("round %d of %d: %s", round+1, o.rounds, all[at].name))
			err := b.take(ctx, weir(), 0, func(ctx context.Context, t *turn) error { return t.count(ctx, all[at], result[at]) })
			if err != nil {
				return nil, fmt.Errorf("%s: %w", all[at].name, err)
			}
		}
	}
	return result, nil
}

// count is one turn of a counter.
func (t *turn) count(ctx context.Context, c counter, result *count) error {
	if _, err := t.pool.Exec(ctx, c.schema); err != nil {
		return err
	}
	last := c.job // counts what is left
	if c.name == "weir" {
		relay, err := startWeir(t.options, t.url(), "", "usage: {meters: {requests: {}}}")
		if err != nil {
			return err
		}
		defer relay.Stop() //nolint:errcheck // the totals say whether it has worked
		if err := relay.AwaitStreaming(ctx); err != nil {
			return err
		}
		last = `CALL weir.flush_usage('0')`
	}
	took, err := t.serve(ctx, c)
	if err != nil {
		return err
	}
	if _, err := t.pool.Exec(ctx, last); err != nil {
		return err
	}
	var counted int
	if err := t.pool.QueryRow(ctx, `SELECT coalesce(sum(total), 0) FROM totals`).Scan(&counted); err != nil {
		return err
	}
	result.Rates, result.P99s = append(result.Rates, float64(len(took))/t.slice.Seconds()), append(result.P99s, quantile(took, 0.99))
	result.Committed, result.Lost = result.Committed+len(took), result.Lost+len(took)-counted
	return nil
}

// serve makes requests and runs the counter's job for the length of a turn. It returns how long each request took, sorted.
func (t *turn) serve(ctx context.Context, c counter) ([]time.Duration, error) {
	var conns [clients]*pgx.Conn
	for i := range conns {
		conn, err := pgx.Connect(ctx, t.url())
		if err != nil {
			return nil, err
		}
		defer conn.Close(context.WithoutCancel(ctx))
		conns[i] = conn
	}
	serving, stop := context.WithTimeout(ctx, t.slice)
	defer stop()
	var group errgroup.Group
	group.Go(func() (err error) {
		for c.job != "" && err == nil && wait.For(serving, time.Second) == nil {
			_, err = t.pool.Exec(ctx, c.job)
		}
		return err
	})
	var took [clients][]time.Duration
	for i, conn := range conns {
		group.Go(func() (err error) {
			for n := i; err == nil && serving.Err() == nil; n += clients {
				tenant, began := n*617%1000, time.Now()
				if n%5 == 0 {
					tenant = 0
				}
				err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
					_, err := tx.Exec(ctx, c.record, fmt.Sprint(tenant))
					return errors.Join(err, wait.For(ctx, workTime))
				})
				took[i] = append(took[i], time.Since(began))
			}
			return err
		})
	}
	err := group.Wait()
	return slices.Sorted(slices.Values(slices.Concat(took[:]...))), err
}

func (r counting) print(w io.Writer) error {
	fmt.Fprintf(w, "%d clients; a request records its usage, works for %v and commits; one tenant makes every fifth\n\n", clients, workTime)
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\trequests/s\t÷ weir\tp99 ms\tlost")
	for _, c := range r {
		fmt.Fprintf(table, "%s\t%.0f\t%.2f\t%.1f\t%d of %d\n", c.Name, median(c.Rates), median(ratios(c.Rates, r[0].Rates)), median(c.P99s), c.Lost, c.Committed)
	}
	return table.Flush()
}
