package ingest

import (
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
)

// errBusy means that the bodies of all requests together would exceed Config.MaxHeld.
var errBusy = errors.New("too many events are waiting: send them again")

// body is the content of a request, decompressed. It counts towards what the server holds until it is released.
type body struct {
	io.ReadCloser
	held           *atomic.Int64 // bytes of all requests
	most           int64         // that they may hold
	reserved, read int64         // of this request
}

// open makes b the body of r. Neither what is sent nor what it decompresses to may exceed limit.
func (b *body) open(w http.ResponseWriter, r *http.Request, limit int64) error {
	size := r.ContentLength
	if size < 0 { // it isn't known yet
		size = limit
	}
	if err := b.reserve(size); err != nil {
		return err
	}
	b.ReadCloser = http.MaxBytesReader(w, r.Body, limit)
	switch encoding := strings.ToLower(strings.Join(r.Header.Values("Content-Encoding"), ",")); encoding {
	case "", "identity":
	case "gzip", "x-gzip":
		inflated, err := gzip.NewReader(b.ReadCloser)
		if err != nil {
			return refuse(http.StatusBadRequest, "the content is not gzip, although Content-Encoding says so")
		}
		b.ReadCloser = http.MaxBytesReader(w, inflated, limit)
	default:
		return refuse(http.StatusUnsupportedMediaType, "the content is encoded as %.20q: use gzip, or send it as it is", encoding)
	}
	r.Body = b
	return nil
}

func (b *body) Read(into []byte) (int, error) {
	n, err := b.ReadCloser.Read(into)
	b.read += int64(n)
	if busy := b.reserve(b.read); busy != nil {
		return n, busy
	}
	return n, err
}

// reserve raises what the request holds to size.
func (b *body) reserve(size int64) error {
	more := size - b.reserved
	if more <= 0 {
		return nil
	}
	b.reserved = size
	if b.held.Add(more) > b.most {
		return errBusy
	}
	return nil
}

func (b *body) release() { b.held.Add(-b.reserved) }

// unreadable returns what a client is told if its body can't be read to the end.
func unreadable(err error) error {
	var large *http.MaxBytesError
	switch {
	case errors.Is(err, errBusy):
		return err
	case errors.As(err, &large):
		return refuse(http.StatusRequestEntityTooLarge, "the request is larger than %d bytes: send fewer events", large.Limit)
	}
	return refuse(http.StatusBadRequest, "the request ended early, or is damaged")
}
