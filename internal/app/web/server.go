package web

import (
	"context"
)

// Server limits how many of a server's databases are read at once for the pages about all.
type Server struct {
	Databases           int
	Summaries, Searches chan struct{}
}

const perServer = 4

// NewServer returns a server without databases.
func NewServer() *Server {
	return &Server{Summaries: make(chan struct{}, perServer), Searches: make(chan struct{}, perServer)}
}

// InTurn runs a read for a page about all databases, when the server has room for it.
func (c *Site) InTurn(ctx context.Context, turns chan struct{}, read func(context.Context) error) (err error) {
	select {
	case turns <- struct{}{}:
		defer func() { <-turns }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if c.Server.Databases > perServer {
		defer c.Read.Rest()
	}
	defer c.Contain(&err)
	ctx, cancel := context.WithTimeout(ctx, c.Patience())
	defer cancel()
	return read(ctx)
}
