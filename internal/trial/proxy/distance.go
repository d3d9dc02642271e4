package proxy

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
)

// SetDistance makes each round trip of new connections take so much longer, as if the server were on another host.
// Unlike Harm.Delay, it limits no rate: many pieces are on their way at once, and arrive in order. Harm applies to a
// piece before it sets out.
func (p *Proxy) SetDistance(roundTrip time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.distance = roundTrip
}

// piecesUnderWay limits a wire's memory, like TCP's window. With full pieces and a round trip of 30 ms, it allows 2 GB
// a second.
const piecesUnderWay = 1024

// wire is a writer that passes each piece on after a delay.
type wire struct {
	delay      time.Duration
	pieces     chan timedPiece
	delivering crash.Group
}

type timedPiece struct {
	data []byte
	due  time.Time
}

// newWire returns a wire that leads to a writer. What is on its way when ctx ends is lost.
func newWire(ctx context.Context, to io.Writer, delay time.Duration) (*wire, error) {
	timer, err := newFineTimer()
	if err != nil {
		return nil, err
	}
	w := &wire{delay: delay, pieces: make(chan timedPiece, piecesUnderWay)}
	w.delivering.Go(func() {
		defer timer.close()
		for piece := range w.pieces {
			if ctx.Err() != nil {
				continue
			}
			timer.sleep(time.Until(piece.due))
			// If the receiver has hung up, the other direction ends the connection, once its last words have arrived.
			_, _ = to.Write(piece.data)
		}
	})
	return w, nil
}

// Write sends a piece on its way.
func (w *wire) Write(data []byte) (int, error) {
	w.pieces <- timedPiece{data: bytes.Clone(data), due: time.Now().Add(w.delay)}
	return len(data), nil
}

// close waits until all pieces have arrived or are lost.
func (w *wire) close() {
	close(w.pieces)
	w.delivering.Wait()
}

// carry pumps one direction of a connection, over a wire if it has a delay.
func (p *Proxy) carry(ctx context.Context, from io.Reader, to io.Writer, d Direction, delay time.Duration) {
	if delay > 0 {
		w, err := newWire(ctx, to, delay)
		if err != nil {
			return // the client sees its connection end
		}
		defer w.close()
		to = w
	}
	p.pump(ctx, from, to, d)
}
