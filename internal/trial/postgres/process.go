package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"os/user"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// process is a process of a private Postgres: it ends with this one.
type process struct {
	cmd  *exec.Cmd
	done chan struct{} // closed when the child was reaped
	err  error         // set before done is closed
}

// account is the user who runs the server programs. They refuse to run as root.
type account struct {
	switched bool // false: the current user; uid and gid are then unused
	uid, gid int
}

func serverAccount() (account, error) {
	if os.Geteuid() != 0 {
		return account{}, nil
	}
	for _, name := range []string{"postgres", "nobody"} {
		u, err := user.Lookup(name)
		if err != nil {
			continue
		}
		uid, uidErr := strconv.Atoi(u.Uid)
		gid, gidErr := strconv.Atoi(u.Gid)
		if err := errors.Join(uidErr, gidErr); err != nil {
			return account{}, fmt.Errorf("account %s: %w", name, err)
		}
		return account{switched: true, uid: uid, gid: gid}, nil
	}
	return account{}, errors.New("Postgres refuses to run as root and there is no user postgres or nobody: run this as an ordinary user")
}

// startProcess starts a process from a goroutine that keeps its OS thread until the process has ended: the kernel sends
// the parent-death signal when the thread that forked ends, and Go ends idle threads at any time.
func startProcess(cmd *exec.Cmd, as account) (*process, error) {
	if err := keepDescriptors(); err != nil {
		return nil, fmt.Errorf("keep open files from %s: %w", cmd.Path, err)
	}
	cmd.SysProcAttr = sysProcAttr(as)
	cmd.Env = append(environment(), cmd.Env...)
	p := &process{cmd: cmd, done: make(chan struct{})}
	started := make(chan error)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err != nil {
			return
		}
		p.err = cmd.Wait()
		close(p.done)
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

func (p *process) running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// run runs a program to its end, with more variables than environment returns. An error contains the program's output.
func run(ctx context.Context, as account, dir string, env []string, program string, args ...string) error {
	var output bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env = dir, env
	cmd.Stdout, cmd.Stderr = &output, &output
	p, err := startProcess(cmd, as)
	if err != nil {
		return err
	}
	<-p.done
	if p.err == nil {
		return nil
	}
	return errors.Join(fmt.Errorf("%s: %w", program, p.err), context.Cause(ctx), errors.New(strings.TrimSpace(output.String())))
}

// environment returns the variables that the server's programs need. Others may contain secrets, which the server's
// account could read, or PG* variables, which would point the programs at another server.
func environment() []string {
	env := []string{"LC_ALL=C", "TZ=UTC"}
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		// These say where the programs and their libraries are, and which clock a test gives them.
		if name == "PATH" || strings.HasPrefix(name, "LD_") || strings.HasPrefix(name, "DYLD_") {
			env = append(env, kv)
		}
	}
	return env
}

// These ports are below the range that kernels use for outgoing connections, so a server finds its port free after a
// restart.
const firstPort, lastPort = 20_000, 32_000

// FreePort returns a TCP port on 127.0.0.1 on which nobody listens, and that no process has got from FreePort lately.
func FreePort() (int, error) {
	for range 100 {
		port := firstPort + rand.IntN(lastPort-firstPort)
		if portIsFree(port) && reserve(port) {
			return port, nil
		}
	}
	return 0, errors.New("no free TCP port on 127.0.0.1 from 20000 to 32000: stop what is using them")
}

// reserve holds the UDP port of the same number for ten minutes. Without that, a port could be given out again while its
// server hasn't started yet, or restarts.
func reserve(port int) bool {
	mark, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
	if err == nil {
		time.AfterFunc(10*time.Minute, func() { mark.Close() })
	}
	return err == nil
}

func portIsFree(port int) bool {
	l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	if err != nil {
		return false
	}
	return l.Close() == nil
}
