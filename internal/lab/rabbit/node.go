// Package rabbit gives tests a private RabbitMQ, from the package rabbitmq-server of Debian and Ubuntu. It listens on this machine
// only, keeps everything in a folder of its own, and ends with the test, also if that is killed: its standard input ends then.
//
// WEIR_TEST_RABBITMQ names a conda environment with another version of rabbitmq-server.
package rabbit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// User is who may do everything, as on every new server. The password is the same.
const User = "guest"

// MaxMessage is the size of the largest message that the server takes.
const MaxMessage = 2 << 20

// Node is a running server.
type Node struct {
	Address     string // host:port
	Secure      string // likewise, for TLS
	Management  string // the URL of the management API
	Authority   string // the authority of Secure's certificate, as PEM
	Certificate string // a certificate and its key, as PEM. Clients of Secure need one.

	shell  io.WriteCloser // runs Erlang
	ended  chan struct{}
	output bytes.Buffer // may be read when the node has ended
	conn   *amqp.Connection
}

// program returns the server, and the PATH with its Erlang. The server on the PATH changes the user and the folders.
func program() (server, path string) {
	const system = "/usr/sbin:/usr/bin:/sbin:/bin"
	if prefix := os.Getenv("WEIR_TEST_RABBITMQ"); prefix != "" {
		return prefix + "/lib/rabbitmq/sbin/rabbitmq-server", prefix + "/bin:" + system
	}
	return "/usr/lib/rabbitmq/bin/rabbitmq-server", system
}

// script runs a server, and then removes what it leaves behind: the daemon that knows the names of nodes, and the folder. Ctrl-C
// only ends the test.
const script = `trap '' INT HUP
epmd -address 127.0.0.1 &
while kill -0 $! && ! epmd -names; do sleep 0.05; done > /dev/null 2>&1
"$0"
kill $!
rm -r "$HOME"`

// Start starts a server, and returns when it takes connections. Without RabbitMQ or with -short, it skips the test.
func Start(t testing.TB) *Node {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a broker: make test-all runs it")
	}
	server, _ := program()
	if _, err := os.Stat(server); err != nil {
		t.Skip("needs RabbitMQ (Debian and Ubuntu: apt-get install rabbitmq-server)")
	}
	for range 3 { // somebody else may take one of its ports
		n := &Node{ended: make(chan struct{})}
		if err := n.launch(); err != nil {
			t.Fatalf("start RabbitMQ: %v", err)
		}
		t.Cleanup(n.stop)
		err := n.await(t.Context())
		if err == nil {
			return n
		}
		if n.stop(); !errors.Is(err, errEnded) {
			t.Fatalf("start RabbitMQ: %v:\n%s", err, n.output.Bytes())
		}
		t.Logf("RabbitMQ has ended at its start:\n%s", n.output.Bytes())
	}
	t.FailNow()
	return nil
}

func (n *Node) launch() error {
	parent := "/dev/shm" // a start waits for the disk dozens of times
	if _, err := os.Stat(parent); err != nil {
		parent = ""
	}
	home, err := os.MkdirTemp(parent, "weir-rabbitmq-")
	if err != nil {
		return err
	}
	var ports [5]int
	for i := range ports {
		if ports[i], err = postgres.FreePort(); err != nil {
			return err
		}
	}
	n.Address, n.Secure = fmt.Sprintf("127.0.0.1:%d", ports[0]), fmt.Sprintf("127.0.0.1:%d", ports[1])
	n.Management = fmt.Sprintf("http://127.0.0.1:%d", ports[4])
	if err := n.configure(home); err != nil {
		return err
	}
	server, path := program()
	c := exec.Command("sh", "-c", script, server)
	c.Env = []string{
		"PATH=" + path, "HOME=" + home, "LC_ALL=C.UTF-8",
		"ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT=" + strconv.Itoa(ports[2]), "RABBITMQ_DIST_PORT=" + strconv.Itoa(ports[3]),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=+B i -kernel inet_dist_use_interface {127,0,0,1}",
		"RABBITMQ_NODENAME=weir@localhost", "RABBITMQ_ALLOW_INPUT=1", "RABBITMQ_MNESIA_BASE=" + home, "RABBITMQ_LOG_BASE=" + home,
		"RABBITMQ_CONFIG_FILE=" + home + "/rabbitmq.conf", "RABBITMQ_ENABLED_PLUGINS_FILE=" + home + "/plugins",
	}
	c.Stdout, c.Stderr = &n.output, &n.output
	if n.shell, err = c.StdinPipe(); err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	go func() {
		c.Wait() //nolint:errcheck // the output says more
		close(n.ended)
	}()
	return nil
}

var errEnded = errors.New("it has ended")

// await waits until the server takes connections.
func (n *Node) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	return wait.Until(ctx, 50*time.Millisecond, func() (done bool, err error) {
		select {
		case <-n.ended:
			return false, errEnded
		default:
			n.conn, err = amqp.Dial("amqp://" + n.Address) // as guest
			return err == nil, nil
		}
	})
}

func (n *Node) stop() {
	n.shell.Close()
	<-n.ended
}

// Restart stops the broker and starts it again, as rabbitmqctl stop_app and start_app do: it forgets all that isn't durable.
func (n *Node) Restart(t testing.TB) {
	t.Helper()
	done := filepath.Join(t.TempDir(), "restarted")
	n.Run(t, fmt.Sprintf(`ok = rabbit:stop(), ok = rabbit:start(), file:write_file(%q, "")`, done))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	err := wait.Until(ctx, 50*time.Millisecond, func() (bool, error) {
		_, err := os.Stat(done)
		return err == nil, nil
	})
	if err == nil {
		err = n.await(ctx)
	}
	if err != nil {
		n.stop()
		t.Fatalf("restart RabbitMQ: %v:\n%s", err, n.output.Bytes())
	}
}

// Run makes the server evaluate an expression of Erlang, and doesn't wait for that.
func (n *Node) Run(t testing.TB, expression string) {
	t.Helper()
	if _, err := io.WriteString(n.shell, expression+".\n"); err != nil {
		t.Errorf("RabbitMQ: %v", err)
	}
}
