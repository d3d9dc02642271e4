//go:build !unix

package main

import "os/exec"

// endAsGroup does nothing here, so only the command itself ends with its context.
func endAsGroup(*exec.Cmd) (killRest func()) { return func() {} }
