// Package checkout compiles the weir that the comparisons measure.
package checkout

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// Build compiles weir from the checkout that this module is part of, and returns the path of the executable.
func Build(ctx context.Context, dir string) (string, error) {
	root, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/weir-relay/weir").Output()
	if err != nil {
		return "", fmt.Errorf("find weir's sources: %w: run this in internal/lab/peers, or name weir's executable with -weir", err)
	}
	program := filepath.Join(dir, "weir")
	command := exec.CommandContext(ctx, "go", "build", "-o", program, "./cmd/weir")
	command.Dir = strings.TrimSpace(string(root))
	if said, err := command.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build weir: %w\n%s", err, said)
	}
	return program, nil
}
