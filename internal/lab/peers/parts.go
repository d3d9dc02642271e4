package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// floorOfWeirsParts returns the floor with the parts that keep weir's promises: the stream of all transitions, the fenced
// statements, and the Stripe exporter. It has no relay between them, and so no queue, limits, retries, counts or checks.
func floorOfWeirsParts() peer {
	p := weir()
	p.name, p.settings, p.work = "floor", "the same with weir's stream, statements and exporter", partsWork
	return p
}

const (
	partsBatch  = 1000                   // the most items in a statement
	partsSettle = 100 * time.Millisecond // between two settles, unless a batch is full
)

// parts is the handler of its stream, and saves no position.
type parts struct {
	ctx    context.Context
	group  *errgroup.Group
	store  *machine.Store
	export exporter.Exporter
	to     target
	woken  []int64
	from   replication.LSN // where the slot stands
	swept  int64           // the last item of the backlog

	mu   sync.Mutex
	sent []machine.Acceptance
	full chan struct{} // has a token if those are a batch
}

func partsWork(ctx context.Context, pool *pgxpool.Pool, to target) error {
	url := pool.Config().ConnString()
	db, err := connect.Open(ctx, url, 2, machine.SessionParameters())
	if err != nil {
		return err
	}
	defer db.Close()
	var home machine.Home
	if err := db.QueryRow(ctx, `SELECT `+machine.HistorySQL).Scan(&home.History); err != nil {
		return err
	}
	p := &parts{store: machine.NewStore(db, machine.DefaultPolicy()).At(home), to: to, full: make(chan struct{}, 1)}
	var from string
	err = db.QueryRow(ctx, `
SELECT confirmed_flush_lsn::text, (SELECT coalesce(max(id), 0) FROM weir.deliveries)
  FROM pg_replication_slots
 WHERE database = current_database()`).Scan(&from, &p.swept)
	if err != nil {
		return err
	}
	if p.from, err = pglogrepl.ParseLSN(from); err != nil {
		return err
	}
	if p.export, err = stripe.New(stripe.Config{Key: "rk_live_peers", URL: to.url, Logger: quiet()}); err != nil {
		return err
	}
	p.group, p.ctx = errgroup.WithContext(ctx)
	p.group.Go(p.settle)
	p.group.Go(func() error { return replication.New(replication.Config{URL: url, Logger: quiet()}, p, p).Run(p.ctx) })
	return p.group.Wait()
}

var partsClaimer = machine.Claimer{Exporter: "stripe", Owner: "floor"}

// Started claims the backlog.
func (p *parts) Started() {
	p.group.Go(func() error {
		for after := int64(0); ; {
			items, err := p.store.Sweep(p.ctx, partsClaimer, after, partsBatch)
			if err != nil || len(items) == 0 {
				return err
			}
			after = items[len(items)-1].ID
			if err := p.send(items); err != nil {
				return err
			}
		}
	})
}

func (p *parts) Change(c *replication.Change) {
	if c.Kind == replication.Insert && c.ID > p.swept {
		p.woken = append(p.woken, c.ID)
	}
}

// Commit claims and sends in the stream's own goroutine.
func (p *parts) Commit(replication.LSN) {
	if err := p.claim(); err != nil {
		p.group.Go(func() error { return err })
	}
}

// claim claims the woken items. It repeats that for those that aren't visible yet, unless the sweep has taken them.
func (p *parts) claim() error {
	for tries := 0; len(p.woken) > 0; tries++ {
		items, err := p.store.Claim(p.ctx, partsClaimer, p.woken)
		if err == nil {
			err = p.send(items)
		}
		for _, it := range items {
			p.forget(it.ID)
		}
		if err == nil && tries > 0 && len(p.woken) > 0 {
			err = p.forgetTaken()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *parts) forget(id int64) {
	p.woken = slices.DeleteFunc(p.woken, func(woken int64) bool { return woken == id })
}

func (p *parts) forgetTaken() error {
	found, err := p.store.Lookup(p.ctx, partsClaimer, p.woken)
	for _, s := range found {
		if s.State != machine.Pending {
			p.forget(s.ID)
		}
	}
	return err
}

// send sends each item in a goroutine of its own.
func (p *parts) send(items []machine.Item) error {
	if p.to.idle {
		p.accepted(items)
		return p.to.do(p.ctx, newItem(1))
	}
	for one := range slices.Chunk(items, 1) {
		p.group.Go(func() error {
			if o := p.export.Deliver(p.ctx, one)[0]; o.Kind != exporter.Accepted {
				return fmt.Errorf("send item %d: %s: %s", one[0].ID, o.Code, o.Detail)
			}
			p.accepted(one)
			return nil
		})
	}
	return nil
}

func (p *parts) accepted(items []machine.Item) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range items {
		p.sent = append(p.sent, machine.Acceptance{Ref: items[i].Ref()})
	}
	if len(p.sent) >= partsBatch {
		select {
		case p.full <- struct{}{}:
		default:
		}
	}
}

func (p *parts) settle() error {
	ticker := time.NewTicker(partsSettle)
	defer ticker.Stop()
	for {
		select {
		case <-p.ctx.Done():
			return p.ctx.Err()
		case <-ticker.C:
		case <-p.full:
		}
		p.mu.Lock()
		sent := p.sent
		p.sent = nil
		p.mu.Unlock()
		for batch := range slices.Chunk(sent, partsBatch) {
			if _, err := p.store.Accept(p.ctx, batch); err != nil {
				return err
			}
		}
	}
}

func (*parts) Begin(time.Time)      {}
func (*parts) Idle(replication.LSN) {}
func (*parts) Stopped()             {}

func (p *parts) Resume(context.Context, replication.Source) (replication.LSN, error) {
	return p.from, nil
}
func (*parts) Confirmed() replication.LSN { return 0 }

func (*parts) Reset(context.Context, replication.Source, replication.LSN, string) error { return nil }
