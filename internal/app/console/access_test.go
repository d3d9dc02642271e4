package console

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func (p *response) cookie() string {
	cookie, _, _ := strings.Cut(p.Header.Get("Set-Cookie"), ";")
	return cookie
}

func (p *response) formToken() string { return p.find(`name="form" value="(\w+)"`) }

func (s *site) session(token string) string {
	return s.as().send(http.MethodPost, "/signin", "token", token).is(303).cookie()
}

func basicAuth(name, token string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(name+":"+token))
}

func TestStrangersSeeNothing(t *testing.T) {
	pgtest.Long(t)
	s := newSite(t)
	for _, page := range append([]web.Route{{Pattern: "/events"}, {Pattern: "/nothing"}}, s.console.routes()...) {
		path := regexp.MustCompile(`{\w+}`).ReplaceAllString(strings.TrimSuffix(page.Pattern, "{$}"), "1")
		s.as().get(path).is(403).has("Sign in").lacks(s.db.Name(), "1.0.0")
	}
	name, value, _ := strings.Cut(s.session(operatorToken), "=")
	for _, header := range [][]string{
		{"Authorization", "Bearer "},
		{"Authorization", "Bearer " + operatorToken[1:]},
		{"Authorization", basicAuth("oncall", readerToken)},
		{"X-Forwarded-Email", "oncall"},
		{"Cookie", name + "=9" + value},
		{"Cookie", name + "=" + newSession(config.User{}, time.Now().Add(time.Hour))},
		{"Cookie", name + "=" + newSession(config.User{Token: operatorToken}, time.Now().Add(-time.Minute))},
	} {
		s.as(header...).get("/keys").is(403)
	}
	s.as().post("/signin", "token", "guessed").is(403).has("No user has this token")
	if s.console.lastSeen.Load() != nil {
		t.Error("a stranger has made the console ask the database")
	}
	s.as("Authorization", basicAuth("support", readerToken)).get("/keys").is(200).has("You: support, role read")
	s.as("Cookie", name+"="+value).get("/keys").is(200).has("You: oncall, role operate")
	if log := s.log.String(); !strings.Contains(log, "has refused a request") || strings.Contains(log, operatorToken[1:20]) {
		t.Errorf("want refusals and no token in the log:\n%s", log)
	}
}

func TestOtherSitesCanDoNothing(t *testing.T) {
	s := newSite(t, "http.console.hosts=weir.example.com")
	cookie := s.session(operatorToken)
	me := s.as("Cookie", cookie)
	page := me.get("/keys")
	token := page.formToken()
	me.post("/signout").is(403).has("doesn't belong to your current session")
	s.as("Cookie", s.session(operatorToken)).post("/signout", "form", token).is(403)
	s.as("Authorization", basicAuth("oncall", operatorToken)).post("/signout").is(403)
	s.as().post("/signout", "form", token).is(403).has("Your session has ended. Nothing was done.")
	s.as("Cookie", cookie, "Origin", "https://mail.example").post("/signout", "form", token).is(403).has("https://mail.example")
	s.as("Cookie", cookie, "Sec-Fetch-Site", "same-site").post("/signout", "form", token).is(403)
	me.post("/signout", "form", token, "filler", strings.Repeat("x", maxForm)).is(400)
	if got := me.send(http.MethodPost, "/signout", "form", token).is(303).Header.Get("Set-Cookie"); !strings.HasSuffix(got, "Max-Age=0; HttpOnly; SameSite=Strict") {
		t.Errorf("got the cookie %s", got)
	}
	for host, status := range map[string]int{"evil.example": 403, "localhost.evil.example": 403, "Weir.example.com:443": 200, "localhost:1": 200, "[::1]:1": 200} {
		s.as("Authorization", "Bearer "+readerToken, "Host", host).get("/keys").is(status)
	}
	for name, want := range map[string]string{"Content-Security-Policy": policy, "Cache-Control": "no-store", "X-Content-Type-Options": "nosniff", "Referrer-Policy": "same-origin"} {
		if got := page.Header.Get(name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestSigningInLeadsNowhereElse(t *testing.T) {
	s := newSite(t, "http.console.base_path=/").as()
	for next, want := range map[string]string{
		"/queue?lane=a": "/queue?lane=a", "": "/", "https://evil.example/a": "/a", "//evil.example": "/", "///evil.example": "/evil.example",
		`/\evil.example`: "/%5Cevil.example", "/.//evil.example": "/evil.example", "/\t/evil.example": "/", "javascript:alert(1)": "/",
	} {
		if got := s.send(http.MethodPost, "/signin", "token", readerToken, "next", next).Header.Get("Location"); got != want {
			t.Errorf("%q: got %q, want %q", next, got, want)
		}
	}
}

func TestCodeSignsInOnce(t *testing.T) {
	s := newSite(t, "http.console.users=", "http.console.base_path=/").as()
	paths := make(chan string, 3)
	s.console.Invite("ada", func(path string) { paths <- path })
	s.get("/signin?code=guessed").is(403)
	for range 2 {
		path := <-paths
		cookie := s.send(http.MethodGet, path).is(303).cookie()
		s.as("Cookie", cookie).get("/keys").has("You: ada, role operate")
		s.get(path).is(403).has("works only once")
	}
}

func TestSessionsFollowTheFileOfUsers(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	saveFile(t, file, "# who is on call\n"+testUsers)
	s := newSite(t, "http.console.users=", "http.console.users_file="+file)
	cookie := s.session(operatorToken)
	siteOn(t, s.db.URL(), "").as("Cookie", cookie, "Host", s.server.Listener.Addr().String()).get("/keys").is(200) // another replica
	me := s.as("Cookie", cookie)
	stream := me.open(http.MethodGet, "/events")
	defer stream.Body.Close()

	saveFile(t, file, "oncall operate short")
	pgtest.Eventually(t, time.Minute, func() bool { return strings.Contains(s.log.String(), "the old list stays in use") })
	me.get("/keys").is(200)

	saveFile(t, file, "support operate "+readerToken)
	if _, err := io.Copy(io.Discard, stream.Body); err != nil { // it ends with the session
		t.Error(err)
	}
	me.get("/keys").is(403)
	s.reader().get("/keys").has("You: support, role operate")

	saveFile(t, file, "")
	pgtest.Eventually(t, time.Minute, func() bool { return s.reader().get("/keys").Status == 403 })
}

func TestProxyNamesTheUser(t *testing.T) {
	sets := []string{"http.console.proxy.user_header=X-User", "http.console.proxy.groups_header=X-Groups", "http.console.proxy.operators=ada,group:oncall"}
	s := newSite(t, append(sets, "http.console.proxy.addresses=127.0.0.0/8")...)
	for _, c := range [][3]string{{"ada", "", "operate"}, {"bob", "staff, oncall", "operate"}, {"bob", "ada", "read"}, {"group:oncall", "", "read"}} {
		s.as("X-User", c[0], "X-Groups", c[1]).get("/keys").has(fmt.Sprintf("You: %s, role %s", c[0], c[2]))
	}
	s.as("X-User", "ada", "X-User", "bob").get("/keys").is(403)
	s.as("X-User", "").get("/keys").is(403)

	ada := []string{"X-User", "ada", "X-Forwarded-Proto", "https"}
	page := s.as(ada...).get("/keys")
	if got := page.Header.Get("Set-Cookie"); !strings.HasPrefix(got, "__Host-") || !strings.Contains(got, "; Path=/; HttpOnly; Secure") {
		t.Errorf("got the cookie %s", got)
	}
	s.as(ada...).post("/signout", "form", page.formToken()).is(403)
	s.as(append(ada, "Cookie", page.cookie())...).send(http.MethodPost, "/signout", "form", page.formToken()).is(303)

	elsewhere := siteOn(t, s.db.URL(), "", append(sets, "http.console.proxy.addresses=192.0.2.7")...)
	elsewhere.as("X-User", "ada", "X-Forwarded-For", "192.0.2.7").get("/keys").is(403).has("didn't come through the console's proxy")
	elsewhere.get("/keys").is(403)
}

// A browser sends no strict cookie with the first request that another site has caused.
func TestLinkInAnAlertNeedsNoSignIn(t *testing.T) {
	s := newSite(t)
	tab := s.tab()
	tab.Open("data:text/html,<a href=" + s.url("/keys") + ">alert</a>")
	tab.Click("alert")
	tab.Wait("Keyboard shortcuts make the console faster")
	tab.Click("Sign out")
	s.check(tab, "/keys")
	tab.Wait("Sign in to see this page")
}
