//go:build !unix

package config

// guarded accepts every file, because it can't tell here who may write to one.
func guarded(string) error { return nil }
