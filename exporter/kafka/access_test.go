package kafka

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/pem"
	"io"
	"net"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// A wrong password pauses the lane. The right one works without a restart.
func TestPassword(t *testing.T) {
	c := newFake(t)
	c.ControlKey(int16(kmsg.SASLAuthenticate), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		asked := r.(*kmsg.SASLAuthenticateRequest)
		if bytes.Contains(asked.SASLAuthBytes, []byte(secret)) {
			return nil, nil, false
		}
		response := asked.ResponseKind().(*kmsg.SASLAuthenticateResponse)
		response.ErrorCode = kerr.SaslAuthenticationFailed.Code // as brokers answer; this one only hangs up
		return response, nil, true
	})
	s, password := c.settings(), changing("wrong")
	s.Password = exporter.SecretFrom(&password)
	e := connect(t, s)
	if o := deliver(t, e, newItem(`{}`))[0]; o.Health != exporter.Unauthorized || o.Cost != machine.Unsent {
		t.Errorf("got %+v", o)
	}
	password = secret
	if o := deliver(t, e, newItem(`{}`))[0]; o.Kind != exporter.Accepted {
		t.Errorf("with the right password: got %+v", o)
	}
}

// changing is the source of a secret that the test replaces.
type changing string

func (c *changing) Text() string                     { return string(*c) }
func (c *changing) IsSet() bool                      { return true }
func (c *changing) Require(func(string) error) error { return nil }

func TestMissingTopic(t *testing.T) {
	c := newFake(t)
	s := c.settings()
	s.Topic = "later"
	e := connect(t, s)
	if o := deliver(t, e, newItem(`{}`))[0]; o.Code != "unknown_topic_or_partition" || o.Cost != machine.Unsent {
		t.Errorf("got %+v", o)
	}
	if f := e.Check(t.Context())[0]; f.Severity != exporter.Error {
		t.Errorf("check: got %+v", f)
	}
	if err := c.CreateTopic(s.Topic, 1, nil); err != nil {
		t.Fatal(err)
	}
	if o := deliver(t, e, newItem(`{}`))[0]; o.Kind != exporter.Accepted {
		t.Errorf("with the topic: got %+v", o)
	}
}

func TestTLS(t *testing.T) {
	own := httptest.NewTLSServer(nil) // has a certificate for 127.0.0.1
	defer own.Close()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, topic), kfake.TLS(&tls.Config{Certificates: own.TLS.Certificates}))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s := Defaults()
	s.Brokers, s.Topic, s.TLS = c.ListenAddrs(), topic, new(true)
	if o := deliver(t, connect(t, s), newItem(`{}`))[0]; o.Cost != machine.Unsent || o.Health != exporter.Unreachable {
		t.Errorf("with an unknown authority: got %+v", o)
	}
	s.CA = exporter.NewSecret(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: own.Certificate().Raw})))
	if o := deliver(t, connect(t, s), newItem(`{}`))[0]; o.Kind != exporter.Accepted {
		t.Errorf("got %+v", o)
	}
}

func TestCheckWithoutABroker(t *testing.T) {
	c := newFake(t)
	e := connect(t, c.settings())
	c.Close()
	if f := e.Check(t.Context())[0]; f.Severity != exporter.Error {
		t.Errorf("got %+v", f)
	}
}

// withoutTLS hangs up at a TLS handshake, as Kafka does: it takes the first bytes for the size of a huge request.
type withoutTLS struct{ net.Conn }

func (c withoutTLS) Write(p []byte) (int, error) {
	const handshake = 0x16
	if p[0] == handshake {
		return 0, io.EOF
	}
	return c.Conn.Write(p)
}

// A broker on another host that has no TLS gets the password only if the user has said so.
func TestPasswordNeedsTLS(t *testing.T) {
	c := newFake(t)
	for _, tls := range []*bool{nil, new(false)} {
		s := c.settings()
		local := s.Brokers[0]
		s.Brokers = []string{"kafka.weir.test:9092"}
		s.TLS = tls
		e := connect(t, s)
		e.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			if address == s.Brokers[0] {
				address = local
			}
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			return withoutTLS{conn}, err
		}
		o := deliver(t, e, newItem(`{}`))[0]
		if tls == nil && (o.Cost != machine.Unsent || !strings.Contains(o.Detail, "tls: false")) {
			t.Errorf("by default: got %+v", o)
		}
		if tls != nil && o.Kind != exporter.Accepted {
			t.Errorf("with tls: false: got %+v", o)
		}
	}
}
