package proxy

import (
	"context"
	"io"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
)

// Direction is one of the two directions of a connection.
type Direction int

const (
	ToServer Direction = iota
	ToClient
)

// Harm is what happens to the pieces that are read in one direction. The zero value passes them on.
type Harm struct {
	Hold    bool          // hold everything back
	Swallow bool          // lose everything
	Delay   time.Duration // pass each piece on after this
	Drop    bool          // close the connection instead of passing a piece on
	Tear    bool          // pass half of a piece on, and close the connection
	Limit   int           // close the connection once it has passed this many bytes; 0 is never
}

// Put sets the harm of directions, for existing connections and new ones. The returned function ends it.
func (p *Proxy) Put(h Harm, directions ...Direction) (off func()) {
	set := func(h Harm) {
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, d := range directions {
			p.harm[d] = h
		}
		close(p.change)
		p.change = make(chan struct{})
	}
	set(h)
	return func() { set(Harm{}) }
}

// Gate makes each piece in a direction wait for a call of f, before it meets its harm. nil removes the gate.
func (p *Proxy) Gate(d Direction, f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gates[d] = f
}

func (p *Proxy) now(d Direction) (h Harm, gate func(), change <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.harm[d], p.gates[d], p.change
}

// pump copies what it reads, as far as the harm of its direction allows.
func (p *Proxy) pump(ctx context.Context, from io.Reader, to io.Writer, d Direction) {
	piece := make([]byte, 32<<10)
	for passed := 0; ; {
		n, err := from.Read(piece)
		if err != nil {
			return
		}
		if _, gate, _ := p.now(d); gate != nil {
			gate()
		}
		h, _, change := p.now(d)
		for ; h.Hold; h, _, change = p.now(d) {
			select {
			case <-ctx.Done():
				return
			case <-change:
			}
		}
		pass := n
		switch {
		case h.Swallow:
			continue
		case h.Drop, h.Delay > 0 && wait.For(ctx, h.Delay) != nil:
			return
		case h.Tear:
			pass = n / 2
		case h.Limit > 0:
			pass = min(n, max(0, h.Limit-passed))
		}
		if _, err := to.Write(piece[:pass]); err != nil || pass < n {
			return
		}
		passed += n
		p.passed[d].Add(int64(n))
	}
}
