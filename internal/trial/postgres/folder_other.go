//go:build !linux

package postgres

import "os"

// defaultParent returns where private clusters put their folders.
func defaultParent() string { return os.TempDir() }

// ours always returns false: on these systems a server can outlive the process that started it, so its folder may still
// be in use.
func ours(*os.Root) bool { return false }

// lockFile only creates the file: nobody checks the lock.
func lockFile(dir *os.Root, name string, flags int) (*os.File, error) {
	return dir.OpenFile(name, os.O_RDONLY|flags, 0o600)
}
