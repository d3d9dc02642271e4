// Package nameserver answers a test's look-ups from a name server on loopback.
package nameserver

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// Server knows some names, all at 127.0.0.1. No other name exists.
type Server struct {
	// FirstIsDead leaves every other question for a known name without an answer. The resolver then waits out its
	// timeout and asks again, as it does if the first of two servers is dead.
	FirstIsDead atomic.Bool
	// Fails answers each question with SERVFAIL.
	Fails atomic.Bool
	// Questions counts those that were answered.
	Questions atomic.Int64

	names   []string
	ignored map[string]bool // the questions that the next attempt gets an answer to
}

// Start makes a Server the only one that this process asks, until the test ends. The test must not be parallel.
func Start(t testing.TB, names ...string) *Server {
	t.Helper()
	socket, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{names: names, ignored: map[string]bool{}}
	var serving sync.WaitGroup
	serving.Go(func() { s.serve(socket) })

	former := net.DefaultResolver
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", socket.LocalAddr().String())
	}}
	t.Cleanup(func() {
		net.DefaultResolver = former
		socket.Close()
		serving.Wait()
	})
	return s
}

func (s *Server) serve(socket net.PacketConn) {
	query := make([]byte, 1500)
	for {
		n, from, err := socket.ReadFrom(query)
		if err != nil {
			return
		}
		if response := s.answer(query[:n]); response != nil {
			s.Questions.Add(1)
			_, _ = socket.WriteTo(response, from) // the resolver asks again
		}
	}
}

// answer returns the response to a query of Go's resolver, or nil: see https://www.rfc-editor.org/rfc/rfc1035#section-4.1.
func (s *Server) answer(query []byte) []byte {
	const (
		headerSize    = 12
		typeA         = 1
		serverFailure = 2
		noSuchName    = 3
	)
	var labels []string
	end := headerSize
	for query[end] != 0 {
		size := int(query[end])
		labels = append(labels, string(query[end+1:end+1+size]))
		end += 1 + size
	}
	question := query[headerSize : end+5] // the name, its type and its class
	known := slices.Contains(s.names, strings.Join(labels, "."))
	if known && s.FirstIsDead.Load() {
		s.ignored[string(question)] = !s.ignored[string(question)]
		if s.ignored[string(question)] {
			return nil
		}
	}

	// The query's id; an authoritative response, with recursion; one question, and no records.
	response := slices.Concat(query[:2], []byte{0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, question)
	switch {
	case s.Fails.Load():
		response[3] |= serverFailure
	case !known:
		response[3] |= noSuchName
	case binary.BigEndian.Uint16(query[end+1:]) == typeA:
		response[7] = 1 // one answer: the question's name, A, IN, not to be cached, four bytes
		response = append(response, 0xc0, headerSize, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 1)
	}
	return response
}
