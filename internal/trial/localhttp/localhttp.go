// Package localhttp serves and calls the sandboxes of the demo and the benchmarks. They are part of weir's program, and
// net/http/httptest would link package testing into that.
package localhttp

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
)

// Server serves on a free port of the loopback interface.
type Server struct {
	URL    string
	server *http.Server
}

// Listen opens a free port. It panics if the machine has none.
func Listen() net.Listener {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	return socket
}

// Serve starts a server.
func Serve(handler http.Handler) *Server {
	socket := Listen()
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

// Stripe calls the handler of Stripe's sandbox, like a service that has the key.
type Stripe struct {
	Handler http.Handler
	Key     string
}

// Call makes a request, and reads its response into result.
func (s Stripe) Call(method, path string, form url.Values, result any) error {
	query, body := "?"+form.Encode(), ""
	if method == http.MethodPost {
		query, body = "", form.Encode()
	}
	r, err := http.NewRequest(method, "http://127.0.0.1"+path+query, strings.NewReader(body))
	if err != nil {
		return err
	}
	if method == http.MethodPost {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	r.Header.Set("Authorization", "Bearer "+s.Key)
	w := Record(s.Handler, r)
	if w.Code != http.StatusOK {
		return fmt.Errorf("%s %s: %d %s", method, path, w.Code, &w.Body)
	}
	return json.Unmarshal(w.Body.Bytes(), result)
}

// Report sends a meter event that weir knows nothing of.
func (s Stripe) Report(identifier, meter, customer string, value int, at time.Time) error {
	return s.Call(http.MethodPost, "/v1/billing/meter_events", url.Values{
		"event_name": {meter}, "identifier": {identifier}, "timestamp": {fmt.Sprint(at.Unix())},
		"payload[stripe_customer_id]": {customer}, "payload[value]": {fmt.Sprint(value)},
	}, &struct{}{})
}

// AddPrice creates a price for each unit of the meter with an id, and returns its own id.
func (s Stripe) AddPrice(product, meter, interval string, cents int) (string, error) {
	var price struct{ ID string }
	err := s.Call(http.MethodPost, "/v1/prices", url.Values{
		"currency": {"usd"}, "unit_amount": {fmt.Sprint(cents)}, "product_data[name]": {product},
		"recurring[interval]": {interval}, "recurring[usage_type]": {"metered"}, "recurring[meter]": {meter},
	}, &price)
	return price.ID, err
}
