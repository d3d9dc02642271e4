package cli

import (
	"bufio"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// identityProvider speaks as much OpenID Connect as a sign-in needs. Whoever asks is ada, of the groups in the header Groups.
func identityProvider(t *testing.T) string {
	public, private, err := ed25519.GenerateKey(nil)
	must(err)
	type object = map[string]any
	encode := base64.RawURLEncoding.EncodeToString
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		issuer := "http://" + r.Host
		answer := object{"issuer": issuer, "authorization_endpoint": issuer + "/authorize", "token_endpoint": issuer + "/token", "jwks_uri": issuer + "/keys",
			"id_token_signing_alg_values_supported": []string{"EdDSA"}}
		switch r.URL.Path {
		case "/authorize":
			http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+url.Values{"state": r.Form["state"], "code": r.Header["Groups"]}.Encode(), http.StatusFound)
			return
		case "/keys":
			answer = object{"keys": []object{{"kty": "OKP", "crv": "Ed25519", "x": encode(public)}}}
		case "/token":
			claims, err := json.Marshal(object{"iss": issuer, "aud": "weir", "sub": "1", "exp": time.Now().Add(time.Hour).Unix(),
				"email": "ada@example.com", "email_verified": true, "groups": strings.Fields(r.FormValue("code"))})
			must(err)
			signed := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode(claims)
			answer = object{"access_token": "a", "token_type": "Bearer", "expires_in": 3600, "id_token": signed + "." + encode(ed25519.Sign(private, []byte(signed)))}
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(answer) //nolint:errcheck // the sign-in fails
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestSingleSignOn(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	proxy, err := exec.LookPath("oauth2-proxy")
	if err != nil {
		t.Skip("oauth2-proxy isn't installed")
	}
	steps := blocks(t, repository+"/examples/sign-on/README.md", "")
	s := newShell(t, "WEIR_DATABASE_URL="+pgtest.Migrated(t).URL(), "WEIR_HTTP_CONSOLE_QUERY_TIMEOUT=1m",
		"OAUTH2_PROXY_CLIENT_SECRET=secret", "OAUTH2_PROXY_COOKIE_SECRET="+strings.Repeat("c", 32))
	front := "127.0.0.1:" + freePort(t)
	site, trusted := "https://"+front, certify(s.dir)
	here := strings.NewReplacer("/etc/weir", s.dir, "9465", freePort(t), "https://login.example.com", identityProvider(t),
		"https://weir.example.com", site, "0.0.0.0:443", front, "oauth2-proxy", "exec "+proxy)
	saved(s.dir, "weir.yaml", here.Replace(steps[0].text))
	s.keep("exec weir console", "Open http://")
	s.keep(here.Replace(steps[1].text), "")

	operator := newVisitor(trusted)
	pgtest.Eventually(t, 2*time.Minute, func() error {
		return operator.reads(site+"/queue", "You: ada@example.com, role operate", "Groups", "billing billing-oncall")
	})
	for groups, want := range map[string]string{"billing": "You: ada@example.com, role read", "sales": "Forbidden"} {
		if err := newVisitor(trusted).reads(site+"/queue", want, "Groups", groups, "X-Forwarded-Groups", "billing-oncall", "X-Forwarded-Email", "eve"); err != nil {
			t.Error(err)
		}
	}
	stream, err := operator.Get(site + "/events")
	must(err)
	defer stream.Body.Close()
	if event, err := bufio.NewReader(stream.Body).ReadString('\n'); !strings.HasPrefix(event, `data: {"now"`) {
		t.Errorf("want a live update through the proxy, got %q, %v", event, err)
	}
}
