package pass

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"
)

// journal holds the rows that their producers know to be committed.
type journal struct {
	mutex sync.Mutex
	rows  []row
}

func (j *journal) add(rows ...row) {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	j.rows = append(j.rows, rows...)
}

// pulse counts cuts, so that a producer can wait for some.
type pulse struct {
	mutex sync.Mutex
	n     int
	next  chan struct{} // closed by the next cut
}

func (p *pulse) beat() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.n++
	if p.next != nil {
		close(p.next)
	}
	p.next = make(chan struct{})
}

// wait returns after n more cuts.
func (p *pulse) wait(ctx context.Context, n int) {
	for range n {
		p.mutex.Lock()
		if p.next == nil {
			p.next = make(chan struct{})
		}
		next := p.next
		p.mutex.Unlock()
		select {
		case <-next:
		case <-ctx.Done():
			return
		}
	}
}

// producer writes usage in every way that the table has to stand.
type producer struct {
	name    string
	conn    *pgx.Conn
	rand    *rand.Rand
	now     time.Time
	journal *journal
	cuts    *pulse
	offset  time.Duration // of its levels
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// row is usage of the last hours, often in the same second as others.
func (p *producer) row() row {
	r := row{
		tenant: pick(p.rand, "acme", "ünal", "zoë & co"),
		meter:  pick(p.rand, "sum", "fine", "count", "last", "max", "unique"),
		at:     p.now.Add(-time.Duration(p.rand.IntN(3*3600)) * time.Second),
		value:  decimal.New(int64(p.rand.IntN(2_000_000)), -int32(p.rand.IntN(7))),
	}
	if p.rand.IntN(4) == 0 {
		r.at = r.at.Add(time.Duration(p.rand.IntN(1e6)) * time.Microsecond)
	}
	if r.meter == "last" { // Of concurrent transactions, neither is the later one. So only a producer's own levels tie.
		r.at = r.at.Add(p.offset)
	}
	switch {
	case r.meter != "max" && p.rand.IntN(10) == 0:
		r.value = r.value.Neg()
	case p.rand.IntN(10) == 0:
		r.value = decimal.Zero
	}
	if p.rand.IntN(2) == 0 {
		r.dimensions = map[string]string{"region": pick(p.rand, "eu", "us", `a "b"`), "request": fmt.Sprint(p.rand.IntN(100))}
	}
	if p.rand.IntN(3) > 0 {
		r.key = fmt.Sprint(p.rand.IntN(50))
	}
	return r
}

func (p *producer) rows(most int) []row {
	rows := make([]row, 1+p.rand.IntN(most))
	for i := range rows {
		rows[i] = p.row()
	}
	return rows
}

var columns = []string{"tenant_key", "meter", "value", "at", "dimensions", "key"}

func (r row) values() []any {
	dimensions, err := json.Marshal(r.dimensions)
	if err != nil {
		panic(err)
	}
	if r.dimensions == nil {
		dimensions = []byte("{}")
	}
	return []any{r.tenant, r.meter, r.value.String(), r.at, string(dimensions), r.key}
}

func (p *producer) insert(ctx context.Context, rows []row) error {
	batch := &pgx.Batch{}
	for _, r := range rows {
		batch.Queue(`INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key) VALUES ($1, $2, $3::text::numeric, $4, $5, nullif($6, ''))`, r.values()...)
	}
	return p.conn.SendBatch(ctx, batch).Close()
}

// copy goes through a COPY of text, as a program in another language has it.
func (p *producer) copy(ctx context.Context, rows []row) error {
	_, err := p.conn.CopyFrom(ctx, pgx.Identifier{"weir", "usage"}, columns, pgx.CopyFromSlice(len(rows), func(i int) ([]any, error) {
		values := rows[i].values()
		number := values[2]
		if d, ok := number.(string); ok {
			var n numeric
			if err := n.Scan(d); err != nil {
				return nil, err
			}
			values[2] = n
		}
		return values, nil
	}))
	return err
}

// transact writes in one transaction, which may roll back in part or whole, stay open over several cuts, or be
// prepared.
func (p *producer) transact(ctx context.Context, n int) error {
	rows := p.rows(5)
	run := func(statements ...string) (err error) {
		for _, s := range statements {
			if err == nil {
				_, err = p.conn.Exec(ctx, s)
			}
		}
		return err
	}
	if err := run("BEGIN"); err != nil {
		return err
	}
	write := p.insert
	if p.rand.IntN(4) == 0 {
		write, rows = p.copy, append(rows, p.rows(100)...)
	}
	if err := write(ctx, rows); err != nil {
		return err
	}
	for range p.rand.IntN(3) { // savepoints
		more := p.rows(3)
		if err := run("SAVEPOINT s"); err != nil {
			return err
		}
		if err := p.insert(ctx, more); err != nil {
			return err
		}
		if p.rand.IntN(2) == 0 {
			if err := run("ROLLBACK TO s"); err != nil {
				return err
			}
		} else if rows = append(rows, more...); p.rand.IntN(2) == 0 {
			if err := run("RELEASE s"); err != nil {
				return err
			}
		}
	}
	if p.rand.IntN(4) == 0 {
		p.cuts.wait(ctx, 1+p.rand.IntN(5))
	}
	commit, end := p.rand.IntN(5) > 0, "COMMIT"
	if !commit {
		end = "ROLLBACK"
	}
	if p.rand.IntN(5) == 0 {
		id := fmt.Sprintf("'%s %d'", p.name, n)
		if err := run("PREPARE TRANSACTION " + id); err != nil {
			return err
		}
		p.cuts.wait(ctx, p.rand.IntN(4))
		end += " PREPARED " + id
	}
	if err := run(end); err != nil {
		return err
	}
	if commit {
		p.journal.add(rows...)
	}
	return nil
}
