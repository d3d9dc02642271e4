package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5"
)

// Weir is the weir binary that make chaos checks, with the settings of one relay in documented variables.
type Weir struct {
	binary string
	env    []string
	http   string
	*Process
}

// lease is the duration of a claim: twice the timeout of a call.
const lease = 8 * time.Second

// weir returns the settings of a relay on this database, through this port.
func (w *World) weir(name, pool, replication string) (*Weir, error) {
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	r := &Weir{binary: w.binary, http: fmt.Sprintf("127.0.0.1:%d", port)}
	r.env = []string{
		"HOME=" + w.dir,
		"WEIR_DATABASE_URL=" + pool,
		"WEIR_DATABASE_REPLICATION_URL=" + replication,
		"WEIR_STRIPE_KEY=sk_live_chaos",
		fmt.Sprintf("WEIR_LANES_STRIPE_URL=http://127.0.0.1:%d", w.stripe.port),
		"WEIR_LANES_STRIPE_TIMEOUT=4s",
		"WEIR_LANES_STRIPE_RATE_LIMIT_DELAY=300ms",
		fmt.Sprintf("WEIR_LANES_STRIPE_CONCURRENCY=%d", w.calls),
		"WEIR_POLICY_LEASE=" + lease.String(),
		"WEIR_POLICY_BACKOFF_BASE=200ms",
		"WEIR_POLICY_BACKOFF_MAX=1s",
		"WEIR_RELAY_POLL_INTERVAL=200ms",
		"WEIR_RELAY_SWEEP_INTERVAL=3s",
		"WEIR_RELAY_OWNER=" + name,
		"WEIR_HTTP_LISTEN=" + r.http,
	}
	return r, nil
}

// run starts the relay.
func (r *Weir) run(log string) (err error) {
	r.Process, err = start(log, "", r.env, r.binary, "run")
	return err
}

// ask runs a read-only command, and returns its output and exit code.
func (r *Weir) ask(args ...string) (out []byte, code int, err error) {
	cmd := exec.Command(r.binary, args...)
	cmd.Env = append(cmd.Environ(), r.env...)
	cmd.Dir = "/"
	var complaint bytes.Buffer
	cmd.Stderr = &complaint
	out, err = cmd.Output()
	if cmd.ProcessState != nil && cmd.ProcessState.Exited() {
		code = cmd.ProcessState.ExitCode()
	}
	if err != nil && code != 3 {
		return out, code, fmt.Errorf("weir %v: %w: %s", args, err, complaint.String())
	}
	return out, code, nil
}

// Item is an item in the output of weir list.
type Item struct {
	ID         int64  `json:"id"`
	SubjectRef string `json:"subject_ref"`
	State      string `json:"state"`
	Reason     string `json:"quarantine_reason"`
	Error      string `json:"last_error"`
}

// list runs weir list, and returns the items by their subject_ref.
func (r *Weir) list(flags ...string) (map[string]Item, error) {
	out, _, err := r.ask(append([]string{"list", "--json", "--limit", "100000"}, flags...)...)
	if err != nil {
		return nil, err
	}
	items := map[string]Item{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var i Item
		if err := decoder.Decode(&i); err != nil {
			return nil, fmt.Errorf("weir list: %w in %.200s", err, out)
		}
		items[i.SubjectRef] = i
	}
	return items, nil
}

// health returns the status of /healthz, or 0 without a response.
func (r *Weir) health() int {
	client := http.Client{Timeout: time.Second}
	answer, err := client.Get("http://" + r.http + "/healthz")
	if err != nil {
		return 0
	}
	answer.Body.Close()
	return answer.StatusCode
}

func (w *World) logOf(name string) string { return filepath.Join(w.dir, name+".log") }

// pool puts PgBouncer in front of the database, as docs/install.md allows. Debian's version doesn't support prepared
// statements in transaction mode yet, so it runs in session mode.
func (w *World) pool() (err error) {
	if w.poolerPort, err = freePort(); err != nil {
		return err
	}
	users, config := w.dir+"/users.txt", w.dir+"/pgbouncer.ini"
	text := fmt.Sprintf(`[databases]
* = host=127.0.0.1 port=%d
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = scram-sha-256
auth_file = %s
pool_mode = session
default_pool_size = 40
`, w.line.port(), w.poolerPort, users)
	if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
		return err
	}
	if err := os.WriteFile(users, []byte(fmt.Sprintf("\"%s\" \"%s\"\n", w.role, password)), 0o644); err != nil {
		return err
	}
	w.pooler, err = start(w.logOf("pgbouncer"), "postgres", nil, "/usr/sbin/pgbouncer", config)
	w.say("PgBouncer in front of database.url, in session mode")
	return err
}

// opens waits until the pooler accepts connections again. After a failed login to the server, it refuses everybody for
// 15 seconds.
func (w *World) opens() error {
	if w.pooler == nil {
		return nil
	}
	var err error
	for deadline := time.Now().Add(2 * 15 * time.Second); time.Now().Before(deadline); pause(50 * time.Millisecond) {
		var conn *pgx.Conn
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		if conn, err = pgx.Connect(ctx, dsn(w.role, w.poolerPort, "app")); err == nil {
			err = conn.Ping(ctx)
			conn.Close(ctx) //nolint:errcheck // only the login mattered
		}
		cancel()
		if err == nil {
			return nil
		}
	}
	return fmt.Errorf("the pooler accepts no connection: %w", err)
}
