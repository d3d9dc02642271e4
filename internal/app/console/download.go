package console

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"mime"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/web"
)

// maxStall limits how long a download may make no progress.
const maxStall = 10 * time.Minute

// download sends a view's file. If that fails halfway, it breaks the connection: half a file mustn't look whole.
func (c *Console) download(w http.ResponseWriter, r *http.Request, f *frame) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	stalled := time.AfterFunc(maxStall, cancel)
	defer stalled.Stop()
	progress := func() {
		stalled.Reset(maxStall)
		web.Extend(w, maxStall)
	}
	progress()
	name := fileName(r.URL)
	w.Header().Set("Content-Type", map[string]string{".csv": "text/csv; charset=utf-8", ".ndjson": "application/x-ndjson", ".json": "application/json"}[path.Ext(name)])
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	file := &fileWriter{to: w, redact: c.Config.RedactData, progress: progress}
	err := f.Write(ctx, file)
	if err == nil {
		err = file.send(len(file.held))
	}
	switch {
	case err != nil && file.begun:
		c.Log.Warn("a download of the console has broken off", "file", name, "error", err)
		panic(http.ErrAbortHandler)
	case err != nil:
		w.Header().Del("Content-Disposition")
		c.fail(w, r, f, err)
	}
}

var notInFileName = regexp.MustCompile(`[^\pL\pN_]+`)

// fileName returns the name of a download, with whom and when it is about, as in customer-acme-2026-03-01.csv.
func fileName(address *url.URL) string {
	extension := path.Ext(address.Path)
	var name strings.Builder
	name.WriteString(strings.TrimSuffix(path.Base(address.Path), extension))
	query := address.Query()
	day, _, _ := strings.Cut(cmp.Or(query.Get("day"), query.Get("at")), "T")
	for _, part := range []string{query.Get("q"), query.Get("meter"), cmp.Or(query.Get("hour"), day)} {
		letters := []rune(strings.Trim(notInFileName.ReplaceAllString(part, "-"), "-"))
		if len(letters) > 0 {
			name.WriteString("-" + string(letters[:min(len(letters), 60)]))
		}
	}
	return name.String() + extension
}

// fileWriter writes whole lines, without secrets.
type fileWriter struct {
	to       io.Writer
	redact   func(string) string
	progress func()
	held     []byte
	begun    bool
}

func (f *fileWriter) Write(p []byte) (int, error) {
	f.progress()
	f.held = append(f.held, p...)
	return len(p), f.send(bytes.LastIndexByte(f.held, '\n') + 1)
}

func (f *fileWriter) send(n int) error {
	for line := range bytes.Lines(f.held[:n]) {
		f.begun = true
		if _, err := io.WriteString(f.to, f.redact(string(line))); err != nil {
			return err
		}
	}
	f.held = f.held[n:]
	return nil
}
