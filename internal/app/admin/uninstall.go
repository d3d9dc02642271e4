package admin

import (
	"context"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/removal"
	"github.com/weir-relay/weir/internal/app/tokens"
)

// Uninstall shows what weir has in the database. With the preview's token, it removes that. It
// calls blocked whenever a table is in use.
func (db *Database) Uninstall(ctx context.Context, token string, loseUnsent bool, blocked func()) (*removal.Plan, error) {
	r := removal.Remover{
		DB:         db.Pool,
		Stream:     lanes.Replication(db.Settings, db.Logger),
		LoseUnsent: loseUnsent,
		Blocked:    blocked,
	}
	p, err := r.Plan(ctx)
	if err != nil || p.Refused {
		return p, err
	}
	p.Token = tokens.Of(db.here("migrate remove"), p.Drops, p.Unsent, db.Settings.Database.URL.Reveal())
	if yes, err := tokens.Confirms(token, p.Token); !yes {
		return p, err
	}
	return p, r.Remove(ctx, p)
}
