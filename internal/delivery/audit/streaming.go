package audit

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

func streamingKind(exporter string) string { return "streaming/" + exporter }

// NoteStreaming records that items of an exporter take the stream now.
func NoteStreaming(ctx context.Context, db fetch.Writer, exporter string) error {
	return Remember(ctx, db, streamingKind(exporter), struct{}{})
}

// StreamedWithin reports whether NoteStreaming was called for an exporter within a time.
func StreamedWithin(ctx context.Context, db fetch.Writer, exporter string, within time.Duration) (bool, error) {
	return fetch.Value[bool](ctx, db, "read when the provider's meter event stream was last used",
		`SELECT EXISTS (SELECT FROM weir.audits WHERE kind = $1 AND at > now() - $2::interval)`, streamingKind(exporter), within)
}

const refusedKind = "reports refused/"

// NoteReportsRefused records that an exporter's key was refused the provider's error reports. needed says that its settings
// rely on them; otherwise it can do without the stream.
func NoteReportsRefused(ctx context.Context, db fetch.Writer, exporter string, needed bool) error {
	return Remember(ctx, db, refusedKind+exporter, ReportsRefusal{Lane: exporter, Needed: needed})
}

// NoteReportsRead ends such a refusal.
func NoteReportsRead(ctx context.Context, db fetch.Writer, exporter string) error {
	_, err := db.Exec(ctx, `DELETE FROM weir.audits WHERE kind = $1`, refusedKind+exporter)
	return fetch.Wrap("record that the provider's error reports were read", err)
}

// ReportsRefused reports whether an exporter has such a refusal.
func ReportsRefused(ctx context.Context, db fetch.Writer, exporter string) (bool, error) {
	return fetch.Value[bool](ctx, db, "read whether the provider has denied access to its error reports",
		`SELECT EXISTS (SELECT FROM weir.audits WHERE kind = $1)`, refusedKind+exporter)
}

// ReportsRefusal is such a refusal.
type ReportsRefusal struct {
	Lane   string `json:"lane"`
	Needed bool   `json:"needed,omitempty"`
}

// ReportsRefusalsSQL selects the recent ones, as a JSON array or NULL. Relays that poll try again each hour.
const ReportsRefusalsSQL = `
SELECT json_agg(result ORDER BY kind) FROM weir.audits WHERE starts_with(kind, '` + refusedKind + `') AND at > now() - interval '2 hours'`
