package main

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
)

// changes is what has changed since a release, also in the working tree.
type changes struct {
	files   []string // the latest change first
	unknown error    // why git can't tell; then files is empty
}

// changesSince asks git, in the module's folder.
func changesSince(commit, module string) (c changes) {
	seen := map[string]bool{"": true}
	for _, args := range []string{
		"diff -z --name-only --relative HEAD --",
		"ls-files -z --others --exclude-standard",
		"log -z --name-only --relative --format= " + commit + "..HEAD --",
		"diff -z --name-only --relative " + commit + " --", // a merge may have changes of its own
	} {
		git := exec.Command("git", strings.Fields(args)...)
		git.Dir = module
		out, err := git.Output()
		if failed, ok := errors.AsType[*exec.ExitError](err); ok {
			said, _, _ := strings.Cut(string(failed.Stderr), "\n")
			err = errors.New(said)
		}
		if err != nil {
			return changes{unknown: fmt.Errorf("git can't tell what has changed since the release %s (%w)", commit, err)}
		}
		for file := range strings.SplitSeq(string(out), "\x00") {
			if !seen[file] {
				seen[file] = true
				c.files = append(c.files, file)
			}
		}
	}
	return c
}
