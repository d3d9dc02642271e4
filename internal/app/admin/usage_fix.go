package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/tokens"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/usage/count"
)

// UsageFix is what a person has changed in counted usage, or would.
type UsageFix[T any] struct {
	Done    bool   `json:"done"`
	Changes []T    `json:"changes"`
	Token   string `json:"token"`
}

// WriteOffUsage previews which held usage a filter selects. With the preview's token, it writes that off.
func (db *Database) WriteOffUsage(ctx context.Context, f count.HeldFilter, yes Confirmation) (*UsageFix[count.WrittenOff], error) {
	var words []string
	for _, part := range [][2]string{{"tenant", f.TenantKey}, {"meter", f.Meter}, {"held as", f.Held}} {
		if part[1] != "" {
			words = append(words, part[0]+" "+part[1])
		}
	}
	if !f.Before.IsZero() {
		words = append(words, "before "+f.Before.UTC().Format(time.RFC3339))
	}
	return fixUsage(ctx, db, "usage write-off", strings.Join(words, ", "), yes, func(tx pgx.Tx) ([]count.WrittenOff, error) {
		return count.WriteOff(ctx, tx, f)
	})
}

// CorrectMaximum previews which windows have a wrong maximum. With the preview's token, it lowers them.
func (db *Database) CorrectMaximum(ctx context.Context, m count.WrongMaximum, yes Confirmation) (*UsageFix[count.Lowered], error) {
	words := fmt.Sprintf("tenant %s, meter %s, at %s, to %s", m.TenantKey, m.Meter, m.At.UTC().Format(time.RFC3339), m.To)
	if len(m.Dimensions) > 0 {
		words += ", dimensions " + strings.TrimPrefix(fmt.Sprint(m.Dimensions), "map")
	}
	if !m.Enqueued.IsZero() {
		words += ", enqueued by hand " + m.Enqueued.String()
	}
	fix, err := fixUsage(ctx, db, "usage correct", words, yes, func(tx pgx.Tx) ([]count.Lowered, error) {
		return count.LowerMaximum(ctx, tx, m)
	})
	if errors.Is(err, count.ErrNoMaximum) {
		err = fmt.Errorf("%w: weir usage series shows the series of meters with the aggregate max", err)
	}
	return fix, err
}

// fixUsage makes a change, and keeps and records it only if it is the one that the token's preview has shown.
func fixUsage[T any](ctx context.Context, db *Database, action, selection string, yes Confirmation, change func(pgx.Tx) ([]T, error)) (*UsageFix[T], error) {
	fix := &UsageFix[T]{}
	try := func(tx pgx.Tx) (err error) {
		fix.Changes, err = change(tx)
		fix.Token = tokens.Of(db.here(action), selection, fix.Changes)
		return err
	}
	if yes.Token == "" {
		tx, err := db.Begin(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", action, err)
		}
		defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // a preview keeps nothing
		return fix, try(tx)
	}
	_, err := db.record(ctx, machine.Act{Action: action, Selection: selection, From: []machine.State{}}, yes.By, func(tx pgx.Tx, _ *machine.Act) error {
		if err := try(tx); err != nil {
			return err
		}
		_, err := tokens.Confirms(yes.Token, fix.Token)
		return err
	})
	fix.Done = err == nil
	return fix, err
}
