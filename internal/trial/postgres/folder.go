package postgres

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// folder is a cluster's private folder. This process owns the folder and every name in it. If the server runs as
// another account, that account may enter, and owns what is in data, which this process never opens. This process opens
// all other files from root, not by path, so that no link leads it out of the folder.
type folder struct {
	path   string   // for programs and people
	parent *os.Root // the folder that contains it, to which others may write
	root   *os.Root
	lock   *os.File // nil if the folder has to outlive this process
	as     account
}

const (
	folderPrefix = "weir-postgres-"
	lockName     = "lock"
	dataName     = "data"
)

// heldLocks has the lock of each folder until it is removed. Otherwise the garbage collector could close that of a
// running server, whose folder would then pass for abandoned.
var heldLocks sync.Map

// newFolder creates a folder with an empty data folder for the server's account. Before that, it removes folders that
// killed processes have left behind.
func newFolder(opts Options, as account) (*folder, error) {
	dir := opts.Dir
	if dir == "" {
		dir = defaultParent()
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	parent, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	f := &folder{path: filepath.Join(dir, folderPrefix+strings.ToLower(rand.Text()[:12])), parent: parent, as: as}
	if err := f.make(!opts.Keep); err != nil {
		return nil, errors.Join(fmt.Errorf("make %s: %w", f.path, err), f.remove())
	}
	return f, nil
}

func (f *folder) make(lock bool) (err error) {
	if err := removeAbandoned(f.parent); err != nil {
		return fmt.Errorf("remove folders of dead processes: %w", err)
	}
	if err := f.parent.Mkdir(f.name(), 0o700); err != nil {
		return err
	}
	if f.root, err = f.parent.OpenRoot(f.name()); err != nil {
		return err
	}
	if lock {
		// The file is locked before it gets its name, so that nobody finds it unlocked.
		if f.lock, err = lockFile(f.root, lockName+".new", os.O_CREATE); err != nil {
			return err
		}
		heldLocks.Store(f.lock, nil)
		if err := f.root.Rename(lockName+".new", lockName); err != nil {
			return err
		}
	}
	if err := f.root.Mkdir(dataName, 0o700); err != nil || !f.as.switched {
		return err
	}
	if err := f.root.Lchown(dataName, f.as.uid, f.as.gid); err != nil {
		return err
	}
	// Only the server's group may enter.
	if err := f.root.Lchown(".", -1, f.as.gid); err != nil {
		return err
	}
	return f.root.Chmod(".", 0o710)
}

func (f *folder) name() string { return filepath.Base(f.path) }

// hand writes a file for the server's account. It creates the file anew each time, and never opens one that it has
// handed over.
func (f *folder) hand(name, text string) error {
	if err := f.root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	file, err := f.root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	if err == nil && f.as.switched {
		err = file.Chown(f.as.uid, f.as.gid)
	}
	return errors.Join(err, file.Close())
}

// remove removes the folder. It follows no link that the server's account may have put into data.
func (f *folder) remove() error {
	err := f.parent.RemoveAll(f.name())
	if f.lock != nil {
		heldLocks.Delete(f.lock)
		err = errors.Join(err, f.lock.Close())
	}
	if f.root != nil {
		err = errors.Join(err, f.root.Close())
	}
	return errors.Join(err, f.parent.Close())
}

// removeAbandoned removes each of this user's folders whose lock is free: the process that created it is dead.
func removeAbandoned(parent *os.Root) error {
	entries, err := fs.ReadDir(parent.FS(), ".")
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !e.IsDir() || !strings.HasPrefix(e.Name(), folderPrefix) {
			continue
		}
		if err := removeIfAbandoned(parent, e.Name()); err != nil {
			return err
		}
	}
	return nil
}

func removeIfAbandoned(parent *os.Root, name string) error {
	dir, err := parent.OpenRoot(name)
	if err != nil {
		return nil // somebody else's, or removed meanwhile
	}
	defer dir.Close()
	if !ours(dir) {
		return nil
	}
	lock, err := lockFile(dir, lockName, 0)
	if err != nil {
		return nil // held, or removed meanwhile
	}
	defer lock.Close()
	return parent.RemoveAll(name)
}
