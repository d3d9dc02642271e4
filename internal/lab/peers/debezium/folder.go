package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/weir-relay/weir/internal/trial/process"
)

// writeFiles creates a program's folder, with a text for each file name.
func writeFiles(dir string, files map[string]string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	return nil
}

func runIn(ctx context.Context, dir, program string, args ...string) error {
	command := exec.CommandContext(ctx, program, args...)
	command.Dir = dir
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", program, err, output)
	}
	return nil
}

func openLog(dir string) (*os.File, error) {
	return os.OpenFile(filepath.Join(dir, "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
}

// startIn starts a program in a folder, which also gets its log.
func startIn(dir string, command *exec.Cmd) (*process.Relay, error) {
	output, err := openLog(dir)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	command.Dir, command.Stdout, command.Stderr = dir, output, output
	return process.StartOther(command)
}

// endOfLog returns the last output of the program in a folder, if there is any.
func endOfLog(dir string) string {
	text, _ := os.ReadFile(filepath.Join(dir, "log"))
	return string(text[max(0, len(text)-4000):])
}
