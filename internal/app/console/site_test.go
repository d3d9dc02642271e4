package console

import (
	"bytes"
	"html"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/feature/bills"
	"github.com/weir-relay/weir/internal/app/feature/items"
	"github.com/weir-relay/weir/internal/app/feature/status"
	"github.com/weir-relay/weir/internal/app/feature/usage"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/lab/browser"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

var chromium browser.Browser

func TestMain(m *testing.M) { pgtest.Main(m, chromium.Close) }

const (
	operatorToken = "0123456789abcdef0123456789abcdef+1"
	readerToken   = "0123456789abcdef0123456789abcdef-2"
	testUsers     = "oncall operate " + operatorToken + "\nsupport read " + readerToken
)

// The window of a small phone, in pixels.
const (
	phoneWidth  = 390
	phoneHeight = 720
)

// withPages returns the features that have pages. Package feature can't be imported: the demo runs a console.
func withPages() []kit.Feature {
	return []kit.Feature{bills.Feature(), items.Feature(), status.Feature(), usage.Feature()}
}

// site is a console on a real database.
type site struct {
	t       *testing.T
	db      *pgtest.DB // nil with siteOn
	admin   *admin.Database
	console *Console
	server  *httptest.Server
	log     *logBuffer
	header  http.Header // of each request
}

// newSite returns a console on a database of its own. sets are settings, as key=value or VARIABLE=value.
func newSite(t *testing.T, sets ...string) *site {
	t.Helper()
	db := pgtest.Migrated(t)
	s := siteOn(t, db.URL(), "", sets...)
	s.db = db
	return s
}

// siteOn returns a console on the database at url. It lies below a base path, so that every test finds links that forget it.
func siteOn(t *testing.T, url, yaml string, sets ...string) *site {
	t.Helper()
	sources := config.Sources{Types: lanes.Types(), Secrets: &redact.Secrets{}}
	if yaml != "" {
		sources.File = filepath.Join(t.TempDir(), "weir.yaml")
		saveFile(t, sources.File, yaml)
	}
	if url != "" { // otherwise yaml lists databases
		sets = append([]string{"database.url=" + pgtest.Pooled(t, url), "database.replication_url=" + url}, sets...)
	}
	for _, set := range append([]string{
		"http.console.base_path=/ops/weir/", "http.console.query_timeout=2m", "http.console.users=" + testUsers,
	}, sets...) {
		if path, value, _ := strings.Cut(set, "="); path == strings.ToUpper(path) {
			sources.Env = append(sources.Env, set)
		} else {
			sources.Flags = append(sources.Flags, config.Flag{Name: "--set", Path: path, Value: value})
		}
	}
	settings, err := config.Load(sources)
	if err != nil {
		t.Fatal(err)
	}
	s := &site{t: t, log: &logBuffer{}, header: http.Header{"Authorization": {"Bearer " + operatorToken}}}
	if s.console, err = New(t.Context(), Config{Settings: settings, Version: "1.0.0", Features: withPages, Logger: slog.New(slog.NewTextHandler(s.log, nil))}); err != nil {
		t.Fatal(err)
	}
	s.console.Interval = 300 * time.Millisecond
	s.admin, s.server = s.console.Act, httptest.NewServer(s.console)
	s.server.Client().CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	t.Cleanup(func() {
		s.server.Close()
		s.console.Close()
		if t.Failed() {
			t.Log(s.log)
		}
	})
	return s
}

// saveFile replaces a file at once.
func saveFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name+".new", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(name+".new", name); err != nil {
		t.Fatal(err)
	}
}

type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func (s *site) url(path string) string { return s.server.URL + s.console.Link(path) }

// as returns the site for somebody whose requests have only these headers: names, each followed by its value.
func (s *site) as(header ...string) *site {
	other := *s
	other.header = http.Header{}
	for i := 0; i < len(header); i += 2 {
		other.header.Add(header[i], header[i+1])
	}
	return &other
}

func (s *site) reader() *site { return s.as("Authorization", "Bearer "+readerToken) }

// response is a page as a client without a browser gets it.
type response struct {
	t              *testing.T
	Status         int
	Header         http.Header
	Path           string // after redirects, without the base path
	HTML, Text, H1 string
}

func (s *site) get(path string) *response {
	s.t.Helper()
	return s.follow(s.send(http.MethodGet, path))
}

// post sends a form. See queryOf for its fields.
func (s *site) post(path string, fields ...any) *response {
	s.t.Helper()
	return s.follow(s.send(http.MethodPost, path, fields...))
}

func (s *site) follow(p *response) *response {
	s.t.Helper()
	if p.Status != http.StatusSeeOther {
		return p
	}
	path, inside := strings.CutPrefix(p.Header.Get("Location"), s.console.Settings.BasePath)
	if !inside {
		s.t.Fatalf("%s leads to %s, outside the console", p.Path, path)
	}
	return s.get("/" + path)
}

func (s *site) open(method, path string, fields ...any) *http.Response {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.url(path), strings.NewReader(web.QueryOf(fields)))
	if err != nil {
		s.t.Fatal(err)
	}
	r.Header, r.Host = s.header.Clone(), s.header.Get("Host")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	answer, err := s.server.Client().Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	return answer
}

// send makes one request, and follows no redirect.
func (s *site) send(method, path string, fields ...any) *response {
	s.t.Helper()
	answer := s.open(method, path, fields...)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	page := string(body)
	return &response{s.t, answer.StatusCode, answer.Header, path, page, textOf(page), textOf(headingTag.FindString(page))}
}

var (
	headingTag = regexp.MustCompile(`(?s)<h1.*?</h1>`)
	inlineTag  = regexp.MustCompile(`</?(a|b|code|span|time)\b[^>]*>`)
	anyTag     = regexp.MustCompile(`<[^>]*>`)
)

func textOf(page string) string {
	return strings.Join(strings.Fields(html.UnescapeString(anyTag.ReplaceAllString(inlineTag.ReplaceAllString(page, ""), " "))), " ")
}

func (p *response) is(status int) *response {
	p.t.Helper()
	if p.Status != status {
		p.t.Fatalf("%s: got status %d, want %d:\n%s", p.Path, p.Status, status, p.Text)
	}
	return p
}

func (p *response) has(texts ...string) *response {
	p.t.Helper()
	for _, text := range texts {
		if !strings.Contains(p.Text, text) {
			p.t.Errorf("%s: want %q in:\n%s", p.Path, text, p.Text)
		}
	}
	return p
}

func (p *response) lacks(texts ...string) *response {
	p.t.Helper()
	for _, text := range texts {
		if strings.Contains(p.Text, text) {
			p.t.Errorf("%s: want no %q in:\n%s", p.Path, text, p.Text)
		}
	}
	return p
}

// find returns the first group of a pattern's first match in the HTML.
func (p *response) find(pattern string) string {
	p.t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(p.HTML)
	if found == nil {
		p.t.Fatalf("%s: nothing matches %s in:\n%s", p.Path, pattern, p.Text)
	}
	return html.UnescapeString(found[1])
}

// tab returns a tab in which the operator has signed in.
func (s *site) tab() *browser.Tab {
	s.t.Helper()
	tab := chromium.Tab(s.t, s.url("/"))
	tab.Open(s.url("/keys"))
	tab.Fill("Token", operatorToken)
	tab.Click("Sign in")
	return tab
}

// check opens a page, and checks what holds for all: it is accessible in both themes and on a phone, light, and keeps to its
// base path. If WEIR_TEST_SHOTS names a folder, it saves pictures there.
func (s *site) check(tab *browser.Tab, path string) {
	s.t.Helper()
	tab.Open(s.url(path))
	tab.Hide(true) // nothing changes while axe looks
	defer tab.Hide(false)
	var page struct {
		Bytes   int
		Strays  []string
		Heading int
	}
	tab.Eval(`({
		bytes: performance.getEntries().filter(e => !e.name.includes("/events")).reduce((sum, e) => sum + (e.encodedBodySize ?? 0), 0),
		strays: [...document.querySelectorAll("a, form[action]")].map(e => new URL(e.getAttribute("href") ?? e.action, location).href).filter(to => !to.startsWith("`+s.url("/")+`")),
		heading: document.querySelectorAll("h1").length,
	})`, &page)
	if page.Bytes == 0 || page.Bytes >= 60_000 || len(page.Strays) > 0 || page.Heading != 1 {
		s.t.Errorf("%s: want less than 60 KB, no link that leaves the console, and one h1: got %+v", path, page)
	}
	looks := []struct {
		name, theme string
		width       int64
		rules       []string
	}{
		{"phone", "light", phoneWidth, nil},
		{"narrow", "dark", 320, []string{"target-size"}},
		{"dark", "dark", 1440, []string{"color-contrast", "link-in-text-block"}}, // only colours differ
		{"light", "light", 1440, nil},
	}
	if folder := os.Getenv("WEIR_TEST_SHOTS"); folder != "" {
		for _, look := range looks {
			tab.Look(look.width, look.theme)
			tab.Screenshot(filepath.Join(folder, strings.ReplaceAll(url.QueryEscape(s.t.Name()+path), "%2F", "-")+"-"+look.name+".png"))
		}
	}
	tab.Eval(`document.querySelectorAll("main details").forEach(e => e.open = true); true`, nil)
	for _, look := range looks {
		tab.Window(look.width, phoneHeight, look.theme)
		var width int64
		if tab.Eval(`document.documentElement.scrollWidth`, &width); width > look.width {
			s.t.Errorf("%s is %d pixels wide in a window of %d", path, width, look.width)
		}
		for _, violation := range tab.Violations(look.rules...) {
			s.t.Errorf("%s, %s: %s", path, look.name, violation)
		}
	}
}
