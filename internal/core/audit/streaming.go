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
	return fetch.Value[bool](ctx, db, "read when the stream was used",
		`SELECT EXISTS (SELECT FROM weir.audits WHERE kind = $1 AND at > now() - $2::interval)`, streamingKind(exporter), within)
}
