package cli

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	yamls "go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/sanitize"
)

type service struct {
	Command     any               `yaml:"command"`
	Environment map[string]string `yaml:"environment"`
	Profiles    []string          `yaml:"profiles"`
	Healthcheck *struct{ Test []string }
	DependsOn   map[string]struct{ Condition string } `yaml:"depends_on"`
}

// docker compose up --wait fails if a service ends for whose success nobody waits; and each service does what the file says, with the
// program itself in the place of its image.
func TestCompose(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(repository + "/docker-compose.yml")
	if err != nil {
		t.Fatal(err)
	}
	var file struct{ Services map[string]service }
	if err := yamls.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	awaited := map[string]bool{}
	for _, s := range file.Services {
		for name, on := range s.DependsOn {
			awaited[name] = awaited[name] || on.Condition == "service_completed_successfully"
		}
	}
	db := pgtest.New(t)
	port, listen := freePort(t), freePort(t)
	host := strings.NewReplacer("http://stripe:12111", "http://127.0.0.1:"+port, "0.0.0.0:12111", "127.0.0.1:"+port, "127.0.0.1:12111", "127.0.0.1:"+port,
		"0.0.0.0:9464", "127.0.0.1:"+listen)
	sh := newShell(t, "WEIR_REPLICATION_SLOT="+db.Name())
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
		if len(s.Profiles) > 0 || !ours { // not weir's program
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
		c, output := sh.command("exec env " + line(name, commands[name]))
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			c.Process.Signal(os.Interrupt) //nolint:errcheck // it has ended then
			c.Wait()                       //nolint:errcheck // the same
			if t.Failed() {
				t.Logf("%s:\n%s", name, output)
			}
		})
		check := slices.Clone(file.Services[name].Healthcheck.Test)
		if !slices.Equal(check[:2], []string{"CMD", "/weir"}) {
			t.Fatalf("%s: health check %q", name, check)
		}
		pgtest.Eventually(t, 30*time.Second, func() bool {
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
	pgtest.Eventually(t, time.Minute, func() bool { return open() == 0 })
	for _, m := range regexp.MustCompile(`(?m)^#   docker compose exec relay /(weir .*?)(?:  .*)?$`).FindAllStringSubmatch(string(text), -1) {
		if output := sh.paste("env " + line("relay", strings.Fields(m[1])[1:])); !strings.Contains(output, "accepted") {
			t.Errorf("%s:\n%s", m[1], output)
		}
	}
	if _, err := os.Stat(repository + "/deploy/prometheus/prometheus.yml"); err != nil {
		t.Error(err)
	}
}
