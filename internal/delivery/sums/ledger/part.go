package ledger

import (
	"context"
	"encoding/json"
	"errors"
	"maps"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Records tell what the items of a lane count for. The value and the time of usage are those of its payload.
type Records interface {
	Mode() string
	Usage(*machine.Item) (Usage, bool)
}

// Part is what one database has of a lane.
type Part struct {
	DB      machine.DB
	Label   string // may be "" if it is the only one
	Lane    string
	Records Records
}

// Ledger has the parts of all databases that bill to one account.
type Ledger []Part

// Absent is the failure of one of several databases. Their total is unknown then.
type Absent struct{ error }

// AtOnce calls do for all parts at the same time. If there are several, the first failure ends the other calls, and is
// returned as an Absent.
func (l Ledger) AtOnce(ctx context.Context, do func(ctx context.Context, i int, p Part) error) error {
	if len(l) == 1 {
		return do(ctx, 0, l[0])
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	fanout.Each(ctx, l, fanout.Limits{AtOnce: len(l)}, func(ctx context.Context, i int, p Part) error {
		if err := do(ctx, i, p); err != nil {
			fail(Absent{fanout.Wrap(p.Label, err)})
		}
		return nil
	})
	return context.Cause(ctx)
}

// Each calls do for each selected item, as it is stored. do may keep the entry.
func (p Part) Each(ctx context.Context, s Selection, do func(*Entry)) error {
	var row Entry
	var attempted, accepted, since, cleared pgtype.Timestamptz
	var identity, merged []byte
	var streamed *bool
	return fetch.Rows(ctx, p.DB, "read "+s.name, s.sql(), p.arguments(s)).Each([]any{
		&row.ID, (*string)(&row.State), &row.Token, &attempted, &accepted, &cleared, &row.Abandoned, &row.GivenUp,
		&since, &row.Refused, &row.Duplicate,
		&row.InsertedAt, &row.TenantKey, &row.Exporter, &row.SubjectKind, &row.SubjectRef, &row.Account, &row.Mode,
		&row.MappingVersion, &identity, (*[]byte)(&row.Payload), (*[]byte)(&row.FeatureRule), &row.Guessed, &row.Resent,
		&merged, &streamed,
	}, func() error {
		e := row
		if merged != nil {
			if err := json.Unmarshal(merged, &e.merged); err != nil {
				return err
			}
		}
		copy(e.Identity[:], identity)
		e.Database = p.Label
		e.Untried = !attempted.Valid
		e.Attempted = attempted.Time
		e.Accepted = accepted.Time
		e.ClearedAt = cleared.Time
		e.Since = since.Time
		e.Route = machine.RouteOf(streamed)
		e.Usage, e.Kind = p.Count(&e.Item)
		do(&e)
		return nil
	})
}

func (p Part) arguments(s Selection) pgx.NamedArgs {
	args := pgx.NamedArgs{"lane": p.Lane, "mode": p.Records.Mode()}
	maps.Copy(args, s.args)
	return args
}

// Count returns what an item counts for. It need not be stored.
func (p Part) Count(it *machine.Item) (Usage, Kind) {
	u, readable := p.Records.Usage(it)
	switch {
	case !readable:
		return Usage{}, Unreadable
	case u.Cancels != nil:
		return u, Cancellation
	}
	return u, Used
}

// Snapshot calls do with a transaction in which the database stands still.
func (p Part) Snapshot(ctx context.Context, do func(pgx.Tx) error) error {
	pool, ok := p.DB.(interface {
		BeginTx(context.Context, pgx.TxOptions) (pgx.Tx, error)
	})
	if !ok {
		return errors.New("Config.DB must be a pool or a connection, not a transaction")
	}
	return pgx.BeginTxFunc(ctx, pool, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}, do)
}
