package kafka

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/lab/kafkatest"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// admit makes the broker take the logins by a mechanism that valid accepts, and answer them with welcome.
func (c *simulated) admit(mechanism, welcome string, valid func(login []byte) bool) {
	c.ControlKey(int16(kmsg.SASLHandshake), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		response := r.ResponseKind().(*kmsg.SASLHandshakeResponse)
		if r.(*kmsg.SASLHandshakeRequest).Mechanism != mechanism {
			response.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		}
		return response, nil, true
	})
	c.ControlKey(int16(kmsg.SASLAuthenticate), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		response := r.ResponseKind().(*kmsg.SASLAuthenticateResponse)
		response.SASLAuthBytes = []byte(welcome)
		if !valid(r.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes) {
			response.ErrorCode = kerr.SaslAuthenticationFailed.Code
			response.ErrorMessage = new("Access denied")
		}
		return response, nil, true
	})
}

func save(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func expectRefusedLogin(t *testing.T, e *Exporter, words string) {
	t.Helper()
	o := deliver(t, e, itemsFor(0)...)[0]
	if o.Health != exporter.Unauthorized || o.Cost != machine.Unsent || !strings.Contains(o.Detail, words) {
		t.Fatalf("got %+v, want a refused login with %q", o, words)
	}
	if f := e.Check(t.Context())[0]; f.Severity != exporter.Error || !strings.Contains(f.What, words) {
		t.Fatalf("check: got %+v, want %q", f, words)
	}
}

// Missing or wrong keys pause the lane. The right ones work without a restart.
func TestIAM(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	simulate(t, func(t *testing.T, c *simulated) {
		c.admit("AWS_MSK_IAM", "{}", func(login []byte) bool {
			var fields map[string]string
			return json.Unmarshal(login, &fields) == nil && fields["x-amz-security-token"] == "session" &&
				fields["x-amz-credential"] == "right/20000101/eu-west-1/kafka-cluster/aws4_request"
		})
		e := c.exporter(t, func(s *Settings) { s.SASL = "aws_msk_iam" })
		useKey := func(id string) {
			save(t, file, "[default]\naws_secret_access_key = made-up\naws_session_token = session\naws_access_key_id = "+id)
			time.Sleep(iamMemory)
		}
		expectRefusedLogin(t, e, "finds no credentials")
		useKey("wrong")
		expectRefusedLogin(t, e, "Access denied")
		useKey("right")
		expectAccepted(t, e, itemsFor(0)...)
	})
}

// Keys that are still valid outlast their source, as when AWS's token service is away.
func TestIAMKeepsValidKeys(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:9")
	t.Setenv("AWS_ENDPOINT_URL_STS", "http://127.0.0.1:9")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	save(t, file, "[default]\naws_secret_access_key = made-up\naws_access_key_id = right")
	simulate(t, func(t *testing.T, c *simulated) {
		var logins atomic.Int64
		c.admit("AWS_MSK_IAM", "{}", func([]byte) bool { return logins.Add(1) > 0 })
		e := c.exporter(t, func(s *Settings) { s.SASL = "aws_msk_iam" })
		expectAccepted(t, e, itemsFor(0)...)

		save(t, file, "")
		time.Sleep(10 * time.Minute) // idle connections are closed meanwhile
		before := logins.Load()
		expectAccepted(t, e, itemsFor(0)...)
		if logins.Load() == before {
			t.Error("the lane hasn't logged in again")
		}
		if f := e.Check(t.Context())[0]; strings.Contains(f.What, "credentials") {
			t.Errorf("check: got %+v", f)
		}
	})
}

func TestTokenWithExtensions(t *testing.T) {
	simulate(t, func(t *testing.T, c *simulated) {
		var got atomic.Value
		c.admit("OAUTHBEARER", "", func(login []byte) bool {
			got.Store(string(login))
			return true
		})
		expectAccepted(t, c.exporter(t, func(s *Settings) {
			s.SASL = "oauthbearer"
			s.Token = exporter.NewSecret("a.b.c")
			s.TokenExtensions = []string{"logicalCluster=lkc-1"}
		}), itemsFor(0)...)
		if want := "n,,\x01auth=Bearer a.b.c\x01logicalCluster=lkc-1\x01\x01"; got.Load() != want {
			t.Errorf("got %q, want %q", got.Load(), want)
		}
	})
}

// tokenFile lets a token expire under a lane, which goes on as soon as its file has a new one.
func (c apache) tokenFile(t *testing.T) {
	name := c.create(t, kafkatest.Topic{Replicas: [][]int32{{0}}})
	file := filepath.Join(t.TempDir(), "token")
	var expiries []time.Time
	issue := func(life time.Duration) {
		expires := time.Now().Add(life).Truncate(time.Second)
		expiries = append(expiries, expires)
		encode := base64.RawURLEncoding.EncodeToString
		claims := fmt.Appendf(nil, `{"sub": "weir", "exp": %d}`, expires.Unix())
		save(t, file, encode([]byte(`{"alg": "none"}`))+"."+encode(claims)+".\n")
	}
	issue(-time.Hour)
	settings := filepath.Join(t.TempDir(), "weir.yaml")
	save(t, settings, fmt.Sprintf("lanes: {out: {type: kafka, kafka: {brokers: [%q], topic: %s, repeat: false, sasl: oauthbearer, token_file: %q}}}",
		c.Brokers[0].OAuthAddress, name, file))
	loaded, err := config.Load(config.Sources{Types: []exporter.Type{Type()}, File: settings})
	if err != nil {
		t.Fatal(err)
	}
	if err := loaded.Open("out", func(string, config.Secret, error) {}); err != nil {
		t.Fatal(err)
	}
	e := connect(t, loaded.Lanes["out"].Settings.(*Settings))
	expectRefusedLogin(t, e, "invalid_token")

	accepted := 0
	send := func() exporter.Outcome {
		began := time.Now()
		o := deliver(t, e, itemsFor(0)...)[0]
		// If a token expires between the login and the records, the broker hangs up. The lane can't tell what it has stored.
		cutOff := slices.ContainsFunc(expiries, func(at time.Time) bool { return at.After(began) && at.Before(time.Now()) })
		if o.Kind == exporter.Accepted {
			accepted++
		} else if o.Cost != machine.Unsent && !(cutOff && o.Kind == exporter.Uncertain) {
			t.Fatalf("got %+v", o)
		}
		return o
	}
	pgtest.Eventually(t, time.Minute, func() bool {
		issue(4 * time.Second)
		return send().Kind == exporter.Accepted
	})
	pgtest.Eventually(t, time.Minute, func() bool { return send().Health == exporter.Unauthorized })
	issue(time.Hour)
	pgtest.Eventually(t, time.Minute, func() bool { return send().Kind == exporter.Accepted })
	if got := len(c.Records(t, name)); got != accepted {
		t.Errorf("the topic has %d records of %d items", got, accepted)
	}
}
