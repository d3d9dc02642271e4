package config

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/weir-relay/weir/internal/base/units"
)

// readFile returns the contents of the settings file, or of a file that a setting names. A pipe could block, and a
// device may never end. It follows symbolic links, which Kubernetes and Docker use for secrets.
func readFile(name string, most int64) ([]byte, error) {
	file, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("is not a regular file: use one that only weir may read")
	}
	text, err := io.ReadAll(io.LimitReader(file, most+1))
	if err != nil {
		return nil, err
	}
	if int64(len(text)) > most {
		return nil, fmt.Errorf("is larger than %s: it seems to be the wrong file", units.Size(most))
	}
	return text, nil
}

// The maximum sizes of files.
const (
	secretSize   = 16 << 10
	settingsSize = 1 << 20
)

// readGuarded is readFile for a file that decides where usage goes, or with which key.
func readGuarded(name string, most int64) ([]byte, error) {
	text, err := readFile(name, most)
	if err != nil {
		return nil, err
	}
	if err := guarded(name); err != nil {
		return nil, fmt.Errorf("isn't safe: %w", err)
	}
	return text, nil
}

// reason returns the cause of a file error without the file's name, which the caller may have to redact.
func reason(err error) error {
	if path, ok := errors.AsType[*os.PathError](err); ok {
		return path.Err
	}
	return err
}
