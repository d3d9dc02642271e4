package postgres

import (
	"os"
	"syscall"
)

const sharedMemory = "/dev/shm"

// defaultParent returns where private clusters put their folders: in memory if that has a gigabyte to spare; containers
// often get only 64 MB.
func defaultParent() string {
	const gigabyte = 1 << 30
	var fs syscall.Statfs_t
	if err := syscall.Statfs(sharedMemory, &fs); err != nil || fs.Bavail*uint64(fs.Bsize) < gigabyte {
		return os.TempDir()
	}
	probe, err := os.MkdirTemp(sharedMemory, folderPrefix)
	if err != nil || os.Remove(probe) != nil {
		return os.TempDir()
	}
	return sharedMemory
}

// ours reports whether a folder belongs to this process's user, who then owns every name in it.
func ours(dir *os.Root) bool {
	info, err := dir.Stat(".")
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Geteuid()
}

// lockFile opens and locks a file, or returns an error at once if it is locked. The lock ends with the process:
// children don't inherit the descriptor.
func lockFile(dir *os.Root, name string, flags int) (*os.File, error) {
	f, err := dir.OpenFile(name, os.O_RDONLY|flags, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		return nil, &os.PathError{Op: "flock", Path: f.Name(), Err: err}
	}
	return f, nil
}
