package redact

import (
	"bytes"
	"io"
	"sync"
)

// Writer writes lines without their secrets. It is safe for concurrent use.
type Writer struct {
	to      io.Writer
	secrets *Secrets
	data    bool

	mu   sync.Mutex
	line []byte // the unfinished line
}

// longest is how much of an unfinished line is kept. Longer lines are cut there.
const longest = 1 << 20

// Writer returns a Writer to w.
func (s *Secrets) Writer(w io.Writer) *Writer { return &Writer{to: w, secrets: s} }

// DataWriter returns a Writer to w for output that programs read. It keeps a password that is an ordinary word:
// replacing it would change names and values.
func (s *Secrets) DataWriter(w io.Writer) *Writer { return &Writer{to: w, secrets: s, data: true} }

// Through replaces the destination by one that wrap makes of it.
func (w *Writer) Through(wrap func(io.Writer) io.Writer) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.to = wrap(w.to)
}

// Write writes the lines that p completes, and keeps the rest.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.line = append(w.line, p...)
	end := bytes.LastIndexByte(w.line, '\n') + 1
	if end == 0 && len(w.line) >= longest {
		end = len(w.line)
	}
	if err := w.pass(end); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Flush writes the unfinished line.
func (w *Writer) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pass(len(w.line))
}

// pass writes the first n bytes of the buffer. Called with mu held.
func (w *Writer) pass(n int) error {
	if n == 0 {
		return nil
	}
	text := w.secrets.clean(string(w.line[:n]), w.data)
	w.line = append(w.line[:0], w.line[n:]...)
	_, err := io.WriteString(w.to, text)
	return err
}
