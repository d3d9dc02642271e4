package relay

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// mute is a database that accepts statements and never responds.
type mute struct{ asked, gaveUp atomic.Int64 }

func (m *mute) Query(ctx context.Context, _ string, _ ...any) (pgx.Rows, error) {
	m.asked.Add(1)
	<-ctx.Done()
	m.gaveUp.Add(1)
	return nil, ctx.Err()
}

func (m *mute) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	_, err := m.Query(ctx, sql, args...)
	return pgconn.CommandTag{}, err
}

// No statement of a lane waits for ever, so that a connection that is silently dead is left and
// another one tried.
func TestStatementsAreBounded(t *testing.T) {
	accepted := settlement{item: machine.Item{ID: 1, Token: 1, OrderKey: "k"}, outcome: exporter.Outcome{Kind: exporter.Accepted}}
	for name, run := range map[string]func(ctx context.Context, l *lane) error{
		"claim by wake": func(ctx context.Context, l *lane) error {
			l.due.Wake(1)
			_, err := l.claimer.claim(ctx, l.store, 1)
			return err
		},
		"claim by sweep": func(ctx context.Context, l *lane) error {
			l.due.Sweep(due.Regular)
			_, err := l.claimer.claim(ctx, l.store, 1)
			return err
		},
		"settle": func(ctx context.Context, l *lane) error {
			_, err := l.settler.writeBatch(ctx, byKind([]settlement{accepted}, l.store.Policy()), func(ctx context.Context, do func(context.Context, *machine.Store) error) error {
				return l.hangs.run(ctx, l.store, false, do)
			})
			return err
		},
		"look for who is next in line": func(ctx context.Context, l *lane) error {
			l.settler.wakeSuccessors(ctx, []settlement{accepted})
			return context.DeadlineExceeded // it returns by a sweep
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := &mute{}
				c := LaneConfig{Name: "x", Exporter: &scripted{limits: exporter.Limits{Concurrency: 1, Batch: 1, Timeout: time.Second}}}
				if name == "look for who is next in line" {
					c.Order = machine.PerKey
				}
				l := laneAlone(t, c, machine.NewStore(db, machine.DefaultPolicy()))
				began := time.Now()
				err := run(t.Context(), l)
				if took := time.Since(began); !errors.Is(err, context.DeadlineExceeded) || took > timeout.Statement {
					t.Errorf("ended after %v with %v, want its deadline after %v", took, err, timeout.Statement)
				}
				synctest.Wait()
				if asked, gaveUp := db.asked.Load(), db.gaveUp.Load(); asked == 0 || asked != gaveUp {
					t.Errorf("%d statements, %d of them given up", asked, gaveUp)
				}
			})
		})
	}
}
