// Package tool runs the commands of the module internal/lab/thirdparty for tests, so that weir's own module doesn't
// depend on their libraries.
//
// Each command prints one line when it is ready, and ends when its standard input does. So none outlives a test binary.
package tool

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
)

// ErrNotReady is returned by Start if the command was built, and has ended before it was ready. Test for it with
// errors.Is.
var ErrNotReady = errors.New("ended before it was ready")

// Process is a command that runs. It reads the command's output after the first line, and writes to its input.
type Process struct {
	io.Reader
	io.Writer
	Ready string // the first line

	stop func() error
}

// Start builds a command unless Go has it in its cache, starts it, and waits until it is ready.
func Start(name string, args ...string) (*Process, error) {
	built, _ := paths.LoadOrStore(name, sync.OnceValues(func() (string, error) { return build(name) }))
	path, err := built.(func() (string, error))()
	if err != nil {
		return nil, err
	}
	command := exec.Command(path, args...)
	var said strings.Builder
	command.Stderr = &said
	input, err := command.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := command.Start(); err != nil {
		return nil, err
	}
	lines := bufio.NewReader(output)
	p := &Process{Reader: lines, Writer: input, stop: sync.OnceValue(func() error {
		input.Close()
		if err := command.Wait(); err != nil {
			return fmt.Errorf("%s: %w: %s", name, err, strings.TrimSpace(said.String()))
		}
		return nil
	})}
	line, err := lines.ReadString('\n')
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s %w", name, ErrNotReady), p.Close())
	}
	p.Ready = strings.TrimSpace(line)
	return p, nil
}

// Close ends the command, and waits for it. A second call does nothing.
func (p *Process) Close() error { return p.stop() }

// paths has a function for each command's name, which builds it once.
var paths sync.Map

// origin is the folder in which go test has started the binary. It is within weir's sources, also if a test leaves it.
var origin, _ = os.Getwd()

func build(name string) (string, error) {
	root, err := goCommand(origin, "list", "-m", "-f", "{{.Dir}}", "github.com/weir-relay/weir")
	if err != nil {
		return "", err
	}
	lock, err := lockCache()
	if err != nil {
		return "", fmt.Errorf("lock Go's cache: %w", err)
	}
	defer lock.Close()
	return goCommand(root+"/internal/lab/thirdparty", "tool", "-n", name)
}

// lockCache waits until no other process builds a command. Closing the file releases the lock.
//
// Go writes a program into its cache in place. If two processes build the same one, the first can't start it while the
// second still writes: "text file busy". With the lock, the second finds it complete.
func lockCache() (*os.File, error) {
	cache, err := goCommand(origin, "env", "GOCACHE")
	if err != nil {
		return nil, err
	}
	folder, err := os.Open(cache)
	if err != nil {
		return nil, err
	}
	if err := lockExclusively(folder); err != nil {
		return nil, errors.Join(err, folder.Close())
	}
	return folder, nil
}

func goCommand(dir string, args ...string) (string, error) {
	command := exec.Command("go", args...)
	var said strings.Builder
	command.Dir, command.Stderr = dir, &said
	command.Env = append(command.Environ(), "CGO_ENABLED=0") // as make lint compiles them
	out, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w: %s", strings.Join(args, " "), err, &said)
	}
	return strings.TrimSpace(string(out)), nil
}
