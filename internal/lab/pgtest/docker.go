package pgtest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// origin is the folder in which go test has started the binary. It is within the module, also if a test leaves it.
var origin, _ = os.Getwd()

// docker starts a server by the program in the folder container.
func docker(ctx context.Context) (url string, stop func() error, err error) {
	command := exec.CommandContext(ctx, "go", "run", "github.com/weir-relay/weir/internal/lab/pgtest/container")
	var said strings.Builder
	command.Dir, command.Stderr = origin, &said
	input, err := command.StdinPipe()
	if err != nil {
		return "", nil, err
	}
	output, err := command.StdoutPipe()
	if err != nil {
		return "", nil, err
	}
	if err := command.Start(); err != nil {
		return "", nil, err
	}
	stop = func() error {
		input.Close()
		if err := command.Wait(); err != nil {
			return fmt.Errorf("%s: %w", strings.TrimSpace(said.String()), err)
		}
		return nil
	}
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "postgres://") {
			return lines.Text(), stop, nil
		}
	}
	return "", nil, errors.Join(errors.New("no container was started"), stop())
}
