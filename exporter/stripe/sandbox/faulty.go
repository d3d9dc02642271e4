package sandbox

import (
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/faults"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
)

// faulty applies planned faults to a call of the sandbox: delays, errors, broken connections.
type faulty struct {
	faults.Plan
	call   *wire.Call
	w      http.ResponseWriter
	closed <-chan struct{} // closed with the sandbox
}

// visible returns what fault rules can match of a call.
func visible(c *wire.Call) faults.Request {
	return faults.Request{Method: c.Request.Method, Path: c.Request.URL.Path, Now: c.Now(), Events: func(yield func(faults.Event) bool) {
		for i := range c.Events {
			in := &c.Events[i]
			if !yield(faults.Event{Meter: in.EventName, Identifier: in.Identifier, Customer: c.World.CustomerOf(in)}) {
				return
			}
		}
	}}
}

// wait waits for the fault's delay, or until the client or the sandbox is gone.
func (p faulty) wait(w fault.When) {
	d := p.Delay(w)
	if d <= 0 {
		return
	}
	select {
	case <-time.After(d):
	case <-p.call.Request.Context().Done():
	case <-p.closed:
	}
}

// before applies the faults that come before the work. It returns false if it has ended the connection.
func (p faulty) before() bool {
	if p.Action == nil || p.Action.When != fault.Before || p.Action.Kind == fault.Fail {
		return true // work waits instead, while it holds its lane
	}
	p.wait(fault.Before)
	switch p.Action.Kind {
	case fault.Refuse:
		cut(p.w, false)
	case fault.Truncate, fault.Empty:
		p.mangle(&wire.Response{Status: http.StatusOK, Body: []byte(`{"object":"billing.meter_event"}`)})
	default:
		return p.silence()
	}
	return false
}

// replacement returns the response that replaces the work, or nil.
func (p faulty) replacement() *wire.Response {
	if p.Action == nil || p.Action.When != fault.Before {
		return nil
	}
	switch p.Action.Kind {
	case fault.Status:
		return statusOf(p.Action)
	case fault.RateLimit:
		return wire.RateLimit(p.Action.Reason, p.Action.RetryAfter)
	case fault.LockTimeout:
		return wire.LockTimeout()
	case fault.Conflict:
		return p.call.Conflict()
	}
	return nil
}

// after writes the response, or what the fault leaves of it.
func (p faulty) after(r *wire.Response) {
	if p.Action == nil || p.Action.When != fault.After {
		p.call.Write(p.w, r)
		return
	}
	switch p.Action.Kind {
	case fault.Status:
		p.call.Write(p.w, statusOf(p.Action))
	case fault.Truncate, fault.Empty:
		p.mangle(r)
	default:
		if p.silence() {
			p.call.Write(p.w, r)
		}
	}
}

// silence resets the connection or hangs. It returns true if the fault is neither.
func (p faulty) silence() bool {
	switch p.Action.Kind {
	case fault.Reset:
		cut(p.w, true)
	case fault.Hang:
		select {
		case <-p.call.Request.Context().Done():
		case <-p.closed:
		}
		cut(p.w, false)
	default:
		return true
	}
	return false
}

// mangle writes a success without its body or with half of it. It doesn't change refusals.
func (p faulty) mangle(r *wire.Response) {
	if r.Status >= 300 {
		p.call.Write(p.w, r)
		return
	}
	if p.Action.Kind == fault.Empty {
		p.call.Write(p.w, &wire.Response{Status: r.Status})
		return
	}
	body := p.call.Render(r)
	conn := hijack(p.w)
	defer conn.Close()
	fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nRequest-Id: %s\r\nContent-Length: %d\r\n\r\n%s",
		wire.RequestID(p.call.Number), len(body), body[:len(body)/2])
}

func statusOf(a *fault.Action) *wire.Response {
	text := http.StatusText(a.Status)
	if a.HTML {
		body := fmt.Sprintf("<html><head><title>%d %s</title></head><body><h1>%[1]d %[2]s</h1></body></html>\n", a.Status, text)
		return &wire.Response{Status: a.Status, Body: []byte(body), HTML: true, RetryAfter: a.RetryAfter}
	}
	e := wire.Error{Type: wire.TypeAPI, Message: "An injected fault: " + text + "."}
	if a.Status < 500 {
		e.Type = wire.TypeInvalidRequest
	}
	r := wire.Refuse(a.Status, "", e)
	r.RetryAfter = a.RetryAfter
	return r
}

// cut ends the connection without a response: by RST if reset is true, else by FIN.
func cut(w http.ResponseWriter, reset bool) {
	conn := hijack(w)
	if reset {
		under := conn
		if t, ok := conn.(interface{ NetConn() net.Conn }); ok { // TLS would send an alert first
			under = t.NetConn()
		}
		if tcp, ok := under.(*net.TCPConn); ok {
			tcp.SetLinger(0) //nolint:errcheck // it is closed next
		}
		conn = under
	}
	conn.Close()
}

// hijack takes over the connection. If that is impossible (HTTP/2, a recorder), it aborts the request.
func hijack(w http.ResponseWriter) net.Conn {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	return conn
}
