// Package localhttp serves and records HTTP for the benchmarks. They are part of weir's program, and net/http/httptest
// would link package testing into that.
package localhttp

import (
	"bytes"
	"net"
	"net/http"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
)

// Server serves on a free port of the loopback interface.
type Server struct {
	URL    string
	server *http.Server
}

// Serve starts a server. It panics if the machine has no such port.
func Serve(handler http.Handler) *Server {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	s := &Server{URL: "http://" + socket.Addr().String(), server: &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}}
	crash.Go(func() { _ = s.server.Serve(socket) }) // it ends with Close
	return s
}

// Close ends the server and its connections.
func (s *Server) Close() { s.server.Close() }

// Response is what a handler has written.
type Response struct {
	Code   int
	Body   bytes.Buffer
	header http.Header
}

// Record calls a handler without a connection.
func Record(handler http.Handler, r *http.Request) *Response {
	response := &Response{Code: http.StatusOK, header: http.Header{}}
	handler.ServeHTTP(response, r)
	return response
}

func (r *Response) Header() http.Header         { return r.header }
func (r *Response) WriteHeader(code int)        { r.Code = code }
func (r *Response) Write(p []byte) (int, error) { return r.Body.Write(p) }
