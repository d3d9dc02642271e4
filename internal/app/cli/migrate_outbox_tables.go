package cli

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/outboxtable"
)

// outboxPreview is what applying the outbox tables would begin or end.
type outboxPreview struct {
	texts []string // for the person
	shown string   // for the token. It leaves out the number of pending rows, which changes while the application runs.
}

// previewOutboxTables checks the outbox tables of the setting subscriptions, and finds what a person must confirm.
func previewOutboxTables(ctx context.Context, db *admin.Database) (outboxPreview, error) {
	changes, err := db.Settings.Subscriptions.ToConfirm(ctx, db)
	p := outboxPreview{shown: db.Settings.Subscriptions.SQL()}
	for _, change := range changes {
		p.texts = append(p.texts, change.Text)
		p.shown += " " + change.Subscription
	}
	return p, err
}

// outboxTablesOf returns the outbox tables as a database with these settings is to get them.
func outboxTablesOf(c *config.Config) outboxtable.Settings {
	if c.Several() {
		return c.Subscriptions.AmongSeveral(c.Label())
	}
	return c.Subscriptions
}

// applyOutboxTables applies the outbox tables, after the person has confirmed the preview if it has any text.
func (u *Upgrade) applyOutboxTables(ctx context.Context, db *admin.Database, p outboxPreview) error {
	applied, err := outboxTablesOf(db.Settings).Apply(ctx, db, len(p.texts) > 0)
	if err != nil || len(applied) == 0 {
		return err
	}
	u.Settings = slices.Concat(u.Settings, applied)
	return u.warnOfOutboxTables(ctx, db)
}

// warnOfOutboxTables adds a note for each thing about an outbox table that will disappoint.
func (u *Upgrade) warnOfOutboxTables(ctx context.Context, db *admin.Database) error {
	warnings, err := db.Settings.Subscriptions.Warnings(ctx, db)
	for _, w := range warnings {
		u.Notes = append(u.Notes, sanitize.Line("Warning: subscriptions."+w.Subscription+": "+w.Text), sanitize.Line("→ "+w.Fix))
	}
	return err
}
