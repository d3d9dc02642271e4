//go:build unix

package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/weir-relay/weir/internal/base/sanitize"
)

// guarded refuses a file that anybody but this user and root may change or replace: they could decide where usage is reported,
// and with which key. Whoever may write to a folder on the way can replace what is below it, and whoever owns a symbolic link can
// point it elsewhere, so guarded checks each step from the root.
func guarded(name string) error {
	left, err := filepath.Abs(name)
	if err != nil {
		return err
	}
	at := "/" // is checked, and has no link in it
	for links := 0; left != ""; {
		var step string
		step, left, _ = strings.Cut(strings.TrimLeft(left, "/"), "/")
		next := filepath.Join(at, step)
		entry, err := os.Lstat(next)
		if err != nil {
			return err
		}
		if err := ownerOnly(next, entry, at); err != nil {
			return err
		}
		if entry.Mode()&fs.ModeSymlink == 0 {
			at = next
			continue
		}
		if links++; links > maxLinks {
			return errors.New("too many symbolic links")
		}
		target, err := os.Readlink(next)
		if err != nil {
			return err
		}
		if filepath.IsAbs(target) {
			at = "/"
		}
		left = target + "/" + left
	}
	return nil
}

// maxLinks limits the symbolic links that lead to a file.
const maxLinks = 20

// ownerOnly refuses a file, link or folder that belongs to others, or to which others may write.
func ownerOnly(path string, info fs.FileInfo, folder string) error {
	status, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	if status.Uid != 0 && int(status.Uid) != os.Geteuid() && !mounted(status, folder) {
		return fmt.Errorf("%s belongs to user %d, who could change it: run weir as that user, "+
			"or give it to root with chown 0 %s. If that user still needs to read it, first give its group read access",
			path, status.Uid, sanitize.Argument(path))
	}
	loose := info.Mode().Perm() & 0o022
	if loose&0o020 != 0 && alone(status) {
		loose &^= 0o020
	}
	switch {
	case loose == 0, info.Mode()&fs.ModeSymlink != 0:
		return nil
	case info.IsDir() && info.Mode()&fs.ModeSticky != 0: // others can only replace their own files
		return nil
	case errors.Is(syscall.Access(path, 2), syscall.EROFS): // as Kubernetes mounts ConfigMaps
		return nil
	}
	return fmt.Errorf("others may write to %s: run chmod go-w %s", path, sanitize.Argument(path))
}

// mounted reports whether a path is a mount, as for a container's files. Only root can mount, and the owner is a user of another
// system.
func mounted(status *syscall.Stat_t, folder string) bool {
	var around syscall.Stat_t
	return syscall.Stat(folder, &around) == nil && around.Dev != status.Dev
}

// alone reports whether the owner of a file is the only member of its group. Many systems create such a group for each user, and
// let it write to the user's files.
func alone(status *syscall.Stat_t) bool {
	if status.Uid == 0 || status.Gid != status.Uid {
		return false
	}
	groups, err := readFile("/etc/group", settingsSize)
	if err != nil {
		return false
	}
	for line := range strings.SplitSeq(string(groups), "\n") {
		if f := strings.Split(line, ":"); len(f) == 4 && f[2] == strconv.Itoa(int(status.Gid)) {
			return f[3] == "" || f[3] == f[0]
		}
	}
	return false
}
