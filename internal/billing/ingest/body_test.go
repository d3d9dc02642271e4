package ingest

import (
	"compress/gzip"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func gzipped(t *testing.T, text string) string {
	t.Helper()
	var out strings.Builder
	w := gzip.NewWriter(&out)
	if _, err := io.WriteString(w, text); err != nil || w.Close() != nil {
		t.Fatal("can't compress")
	}
	return out.String()
}

// The limits hold for what a body decompresses to, and a damaged body records nothing.
func TestGzip(t *testing.T) {
	db := pgtest.Migrated(t)
	s := New(Config{MaxBody: 10_000, MaxEvents: 10, MaxHeld: 10_000}, db.Pool(), oneToken, slog.New(slog.DiscardHandler))
	server := start(t, s)
	whole := gzipped(t, event("cut"))
	for _, tt := range []struct {
		body   string
		others int64 // bytes that other requests hold
		want   int
	}{
		{gzipped(t, event("a", strings.Repeat(" ", 9000))), 0, 204},
		{gzipped(t, event("b", strings.Repeat(" ", 1<<20))), 0, 413},
		{gzipped(t, event("c", strings.Repeat(" ", 9000))), 5000, 429},
		{whole[:len(whole)-4], 0, 400},
	} {
		s.held.Add(tt.others)
		if status, said := post(t, server.URL, structuredType, tt.body, "Content-Encoding: gzip"); status != tt.want {
			t.Errorf("want %d, got %d %s", tt.want, status, said)
		}
		s.held.Add(-tt.others)
		pgtest.Eventually(t, 10*time.Second, func() error {
			if held := s.Status().Held; held != 0 {
				return fmt.Errorf("%d bytes are still held", held)
			}
			return nil
		})
	}
	if got := recorded(t, db); got != "t m 1 {}" {
		t.Errorf("want one event, got %s", got)
	}
}
