package cli

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	yamls "go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

type service struct {
	Command     any               `yaml:"command"`
	Environment map[string]string `yaml:"environment"`
	Volumes     []string
	Healthcheck *struct{ Test []string }
	DependsOn   map[string]struct{ Condition string } `yaml:"depends_on"`
}

// composePatience is long: a slot waits for the transactions of all other tests.
const composePatience = 3 * time.Minute

// docker compose up --wait fails if a service ends for whose success nobody waits; and each service does what the file says, with the
// program itself in the place of its image.
func TestCompose(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	text, err := os.ReadFile(repository + "/docker-compose.yml")
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Services map[string]service
		Configs  map[string]struct{ Content string }
	}
	if err := yamls.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	awaited := map[string]bool{}
	for _, s := range file.Services {
		for _, volume := range s.Volumes {
			path, _, _ := strings.Cut(volume, ":")
			if _, err := os.Stat(repository + "/" + path); err != nil && strings.HasPrefix(path, "./") {
				t.Error(err)
			}
		}
		for name, on := range s.DependsOn {
			awaited[name] = awaited[name] || on.Condition == "service_completed_successfully"
		}
	}
	db := pgtest.New(t)
	port, listen, console := freePort(t), freePort(t), freePort(t)
	host := strings.NewReplacer("http://stripe:12111", "http://127.0.0.1:"+port, "0.0.0.0:12111", "127.0.0.1:"+port, "127.0.0.1:12111", "127.0.0.1:"+port,
		"0.0.0.0:9464", "127.0.0.1:"+listen, "0.0.0.0:9465", "127.0.0.1:"+console, "/weir.yaml", "relay.yaml")
	sh := newShell(t, "WEIR_REPLICATION_SLOT="+db.Name(), "WEIR_RECONCILE_INTERVAL=1h") // one round is enough here
	saved(sh.dir, "relay.yaml", host.Replace(file.Configs["weir.yaml"].Content))
	line := func(name string, words []string) string {
		var out []string
		for _, word := range words {
			out = append(out, sanitize.Argument(host.Replace(word)))
		}
		var env []string
		for key, value := range file.Services[name].Environment {
			if key == "WEIR_DATABASE_URL" {
				value = db.URL()
			}
			env = append(env, key+"="+sanitize.Argument(host.Replace(value)))
		}
		return strings.Join(slices.Concat(slices.Sorted(slices.Values(env)), []string{"weir"}, out), " ")
	}
	commands := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(file.Services)) {
		s := file.Services[name]
		words, ours := s.Command.([]any)
		if !ours { // not weir's program
			continue
		}
		for _, word := range words {
			commands[name] = append(commands[name], word.(string))
		}
		if s.Healthcheck == nil && !awaited[name] {
			t.Errorf("%s ends, and nothing waits for its success: up --wait exits with 1", name)
		}
	}
	serve := func(name string) {
		sh.background("env " + line(name, commands[name]))
		check := slices.Clone(file.Services[name].Healthcheck.Test)
		if !slices.Equal(check[:2], []string{"CMD", "/weir"}) {
			t.Fatalf("%s: health check %q", name, check)
		}
		pgtest.Eventually(t, composePatience, func() bool {
			c, _ := sh.command("env " + line(name, check[2:]))
			return c.Run() == nil
		})
	}
	sh.paste("env " + line("migrate", commands["migrate"]))
	serve("stripe")
	sh.paste("env " + line("enqueue", commands["enqueue"]))
	serve("relay")
	sh.paste("env " + line("enqueue", commands["enqueue"])) // up again
	open := func() (n int) {
		db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.deliveries WHERE open`).Scan(&n) //nolint:errcheck // n stays 0, which the next line notices
		return n
	}
	pgtest.Eventually(t, composePatience, func() bool { return open() == 0 })
	for _, m := range regexp.MustCompile(`(?m)^#   docker compose exec relay /(weir .*?)(?:  .*)?$`).FindAllStringSubmatch(string(text), -1) {
		if output := sh.paste("env " + line("relay", strings.Fields(m[1])[1:])); !strings.Contains(output, "accepted") {
			t.Errorf("%s:\n%s", m[1], output)
		}
	}
	if _, err := exec.LookPath("psql"); err != nil {
		t.Skip("the traffic needs psql")
	}
	traffic := strings.NewReplacer("$$", "$", "/traffic.sql", `"$SQL"`).Replace(file.Services["traffic"].Command.(string))
	url := strings.Replace(db.URL(), "&require_auth=scram-sha-256", "", 1) // psql 15 doesn't know it
	newShell(t, "WEIR_DATABASE_URL="+url, "SQL="+repository+"/deploy/compose/traffic.sql").background(traffic)
	token := regexp.MustCompile(`sign in with (\S+)`).FindStringSubmatch(string(text))[1]
	pgtest.Eventually(t, composePatience, func() error {
		c, page := sh.command("curl --silent --header 'Authorization: Bearer " + token + "' http://127.0.0.1:" + console + "/queue")
		if err := c.Run(); err != nil || !strings.Contains(page.String(), "export:1") {
			return fmt.Errorf("the console lacks the item that needs a person: %v\n%s", err, page)
		}
		return nil
	})
	t.Run("dashboard", func(t *testing.T) { dashboardHasData(t, "127.0.0.1:"+listen) })
}

// background runs a program until the test ends, which kills it.
func (s *shell) background(program string) {
	s.t.Helper()
	c, output := s.command("exec " + program)
	if err := c.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		c.Wait() //nolint:errcheck // it was killed
		if s.t.Failed() {
			s.t.Logf("%s:\n%s", program, output)
		}
	})
}
