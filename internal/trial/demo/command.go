package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
)

// command returns a command of weir's, with the demo's configuration.
func (d *Demo) command(ctx context.Context, args ...string) *exec.Cmd {
	command := d.program.Command(ctx, append(args, "--config", d.Config())...)
	command.Stderr = d.options.Log
	return command
}

// weir runs a command and parses its JSON. Findings are not an error.
func (d *Demo) weir(ctx context.Context, into any, args ...string) error {
	out, err := d.command(ctx, append(args, "--json")...).Output()
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	var exit *exec.ExitError
	if err != nil && !(errors.As(err, &exit) && exit.ExitCode() == exitFindings) {
		return fmt.Errorf("weir %s: %w", args[0], err)
	}
	if err := json.Unmarshal(out, into); err != nil {
		return fmt.Errorf("weir %s: parse its output: %w", args[0], err)
	}
	return nil
}

// exitFindings is the exit code of a command that has worked and found something.
const exitFindings = 3
