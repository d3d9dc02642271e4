// Command gather writes the licences of weir, and of all modules that it is linked with, to standard output.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func main() {
	text, err := gather(context.Background())
	if err != nil {
		fmt.Fprintln(os.Stderr, "licences:", err)
		os.Exit(1)
	}
	fmt.Print(text)
}

// systems are those that weir is built for. Each links some modules of its own.
var systems = []string{"linux", "darwin", "windows"}

const program = "github.com/weir-relay/weir/cmd/weir"

// linked is a package that is part of the program.
type linked struct {
	Dir      string
	Standard bool
	Module   *struct {
		Path, Dir string
	}
}

// packages returns the packages that the program is linked with, except the standard library.
func packages(ctx context.Context) ([]linked, error) {
	var all []linked
	for _, system := range systems {
		cmd := exec.CommandContext(ctx, "go", "list", "-deps", "-json=Dir,Standard,Module", program)
		cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0", "GOOS="+system)
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("go list for %s: %w", system, err)
		}
		for d := json.NewDecoder(bytes.NewReader(out)); ; {
			var p linked
			if err := d.Decode(&p); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return nil, fmt.Errorf("go list: %w", err)
			}
			if !p.Standard {
				all = append(all, p)
			}
		}
	}
	return all, nil
}

// licence matches the names of files with licences and notices.
var licence = regexp.MustCompile(`(?i)^(licen[cs]e|copying|copyright|notice|patents)([-.](md|txt|\w*))?$`)

// texts maps each licence to the folders that it applies to.
type texts map[string][]string

// gather returns each licence once, below the folders that it applies to.
func gather(ctx context.Context) (string, error) {
	all, err := packages(ctx)
	if err != nil {
		return "", err
	}
	root, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOROOT: %w", err)
	}
	found := texts{}
	if err := found.read(strings.TrimSpace(string(root)), "Go's standard library"); err != nil {
		return "", err
	}
	for _, p := range all {
		// A folder may have a licence of its own, besides that of the module.
		for dir := p.Dir; strings.HasPrefix(dir, p.Module.Dir); dir = filepath.Dir(dir) {
			if err := found.read(dir, p.Module.Path+filepath.ToSlash(strings.TrimPrefix(dir, p.Module.Dir))); err != nil {
				return "", err
			}
		}
	}
	for _, p := range all {
		if !found.has(p.Module.Path) {
			return "", fmt.Errorf("%s has no licence, so it can't be passed on: use another module", p.Module.Path)
		}
	}
	return found.String(), nil
}

// read adds the licences in a folder.
func (t texts) read(dir, name string) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, f := range files {
		if !f.Type().IsRegular() || !licence.MatchString(f.Name()) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, f.Name()))
		if err != nil {
			return err
		}
		key := strings.TrimSpace(strings.ReplaceAll(string(text), "\r\n", "\n"))
		if !slices.Contains(t[key], name) {
			t[key] = append(t[key], name)
		}
	}
	return nil
}

func (t texts) has(name string) bool {
	for _, of := range t {
		if slices.Contains(of, name) {
			return true
		}
	}
	return false
}

func (t texts) String() string {
	var parts []string
	for text, of := range t {
		slices.Sort(of)
		parts = append(parts, strings.Join(of, "\n")+"\n\n"+text+"\n")
	}
	slices.Sort(parts)
	return strings.Join(parts, "\n"+strings.Repeat("=", 80)+"\n\n")
}
