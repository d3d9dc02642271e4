package checkpoint

import (
	"context"
	"log/slog"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/replication"
)

// Deprecated: use Counter.
type Book = Counter

// Deprecated: use AuditResult.
type Finding = AuditResult

// Deprecated: use Checkpoint.
type View = Checkpoint

// Deprecated: use NewCounter.
func NewBook(db *pgxpool.Pool, log *slog.Logger) *Book { return NewCounter(db, log) }

// Deprecated: use Checkpoint.
func (c *Counter) View() (v View, ok bool) { return c.Checkpoint() }

// Deprecated: use Reset.
func (c *Counter) Rebase(ctx context.Context, source replication.Source, at replication.LSN, snapshot string) error {
	return c.Reset(ctx, source, at, snapshot)
}

func (v Checkpoint) withDeprecated() Checkpoint {
	v.At, v.Written = v.LSN, v.WrittenAt
	return v
}

func (f AuditResult) withDeprecated() AuditResult {
	f.At, f.Real, f.Kept = f.LSN, f.Counted, f.Tracked
	return f
}
