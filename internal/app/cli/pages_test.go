package cli

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// visitor is a client with cookies.
type visitor struct{ http.Client }

// newVisitor returns a visitor who trusts only these certificates.
func newVisitor(trusted *x509.CertPool) *visitor {
	jar, err := cookiejar.New(nil)
	must(err)
	return &visitor{http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: trusted}}}}
}

// reads returns an error unless a page has a text. header has names, each followed by its value.
func (v *visitor) reads(url, text string, header ...string) error {
	r, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	answer, err := v.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if page, err := io.ReadAll(answer.Body); !strings.Contains(string(page), text) {
		return fmt.Errorf("%s: want %q, got %s (%v):\n%s", url, text, answer.Status, err, page)
	}
	return nil
}

// certify writes a new console.crt and console.key into a folder.
func certify(dir string) *x509.CertPool {
	public, private, err := ed25519.GenerateKey(nil)
	must(err)
	form := &x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, form, form, public, private)
	must(err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(err)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	saved(dir, "console.crt", string(text))
	saved(dir, "console.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(text)
	return trusted
}

// keep runs a server until the test ends, and returns when it has said something. Its end must be in order.
func (s *shell) keep(script, says string) *output {
	s.t.Helper()
	said := &output{}
	c := exec.Command("bash", "-c", script)
	c.Dir, c.Env, c.Stdout, c.Stderr = s.dir, s.env, said, said
	must(c.Start())
	s.t.Cleanup(func() {
		c.Process.Signal(os.Interrupt) //nolint:errcheck // Wait tells
		if err := c.Wait(); err != nil || s.t.Failed() {
			s.t.Errorf("%s: %v\n%s", script, err, said.String())
		}
	})
	pgtest.Eventually(s.t, 2*time.Minute, func() bool { return strings.Contains(said.String(), says) })
	return said
}

func TestConsoleForATeam(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	steps := blocks(t, repository+"/docs/operate/console.md", "## For a team")
	s := newShell(t, "WEIR_DATABASE_URL="+pgtest.Migrated(t).URL(), "WEIR_HTTP_CONSOLE_QUERY_TIMEOUT=1m")
	port := freePort(t)
	here := strings.NewReplacer("/etc/weir", s.dir, "9465", port)
	saved(s.dir, "weir.yaml", here.Replace(steps[0].text))
	s.paste(here.Replace(steps[1].text))
	line, err := os.ReadFile(filepath.Join(s.dir, "users"))
	must(err)
	token, first := strings.Fields(string(line))[2], certify(s.dir)
	said := s.keep("exec weir console", "Open https://")
	reads := func(trusted *x509.CertPool) error {
		return newVisitor(trusted).reads("https://ada:"+token+"@127.0.0.1:"+port+"/queue", "You: ada, role operate")
	}

	renewed := t.TempDir()
	second := certify(renewed)
	must(os.Rename(filepath.Join(renewed, "console.crt"), filepath.Join(s.dir, "console.crt")))
	pgtest.Eventually(t, 2*time.Minute, func() bool {
		if err := reads(first); err != nil { // half a pair changes nothing
			t.Fatal(err)
		}
		return strings.Contains(said.String(), "the old one stays in use")
	})
	must(os.Rename(filepath.Join(renewed, "console.key"), filepath.Join(s.dir, "console.key")))
	pgtest.Eventually(t, 2*time.Minute, func() error { return reads(second) })
	if log := said.String(); strings.Contains(log, token) || strings.Contains(log, "code=") {
		t.Errorf("the output lets somebody in:\n%s", log)
	}
}

func TestRelayServesNoConsoleForNobody(t *testing.T) {
	t.Parallel()
	c, _ := onDatabase(t)
	c.run("run", "--set", "lanes.stripe.type=null", "--set", "http.console.listen=127.0.0.1:0").wants(exitUsage, "nobody could sign in")
}
