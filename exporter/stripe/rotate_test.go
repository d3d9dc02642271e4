package stripe

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
)

// rolled is a key whose file may change.
type rolled struct {
	text  string
	check func(string) error
}

func (r *rolled) Text() string { return r.text }
func (r *rolled) IsSet() bool  { return true }
func (r *rolled) Require(check func(string) error) error {
	r.check = check
	return check(r.text)
}

// A key that is read while weir runs must be of the account that the usage went to so far.
func TestKeyOfAnotherAccount(t *testing.T) {
	const first, second, strange = "sk_test_first", "sk_test_second", "sk_test_strange"
	const limited, limitedStrange = "rk_test_limited", "rk_test_strange" // they may not read the account, only its meters
	meters := []string{"/v1/billing"}
	for _, began := range []string{first, limited} {
		s := sandbox.New(sandbox.Config{
			Keys: []sandbox.Key{{Secret: first}, {Secret: second}, {Secret: strange, Account: "acct_strange"},
				{Secret: limited, Allow: meters}, {Secret: limitedStrange, Account: "acct_strange", Allow: meters}},
			Meters: []sandbox.Meter{{EventName: "tokens", Account: sandbox.DefaultAccount}, {EventName: "tokens", ID: "mtr_test_strange", Account: "acct_strange"}},
		})
		t.Cleanup(s.Close)
		server := httptest.NewServer(s.Handler())
		t.Cleanup(server.Close)
		key := &rolled{text: began}
		settings := Type().Settings().(*Settings)
		settings.Key, settings.URL = exporter.SecretFrom(key), server.URL
		e, err := settings.ExporterWith(exporter.Lane{Name: "stripe"}, func(*Config) {})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := e.account.Inspect(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct{ key, want string }{
			{began, ""}, {second, ""}, {strange, "another"}, {strange, "another"}, {limited, ""}, {limitedStrange, "another"}, {"sk_test_unknown", "HTTP 401"}, {first, ""},
		} {
			err := key.check(step.key)
			if (err == nil) != (step.want == "") || err != nil && !strings.Contains(err.Error(), step.want) {
				t.Errorf("began with %s, now %s: got %v, want %q", began, step.key, err, step.want)
			}
		}
	}
}
