package config

import (
	"errors"
	"fmt"
	"io/fs"
)

// UnreadableSecretError says that the file with a lane's secret is missing, or that this user may not read it. That is
// normal for a person who uses the relays' settings.
type UnreadableSecretError struct {
	Setting string // the path of the setting that names the file
	Err     error
}

func (e *UnreadableSecretError) Error() string { return fmt.Sprintf("%v: %s", e.Err, e.Fix()) }
func (e *UnreadableSecretError) Unwrap() error { return e.Err }

// Fix says how to use another file without changing the relays' settings.
func (e *UnreadableSecretError) Fix() string {
	override := "--set " + e.Setting
	if names := variables(e.Setting); len(names) > 0 {
		override = names[len(names)-1]
	}
	return "make that file readable, or name a file of your own with " + override + "=FILE"
}

// UnreadableFile returns a file that d names, such as its passfile, and that is missing or closed to this user.
// It returns "" if there is none.
func (d DSN) UnreadableFile() string {
	for _, name := range d.files(nil) {
		if _, err := readFile(name, settingsSize); unreadable(err) {
			return shownPath(name)
		}
	}
	return ""
}

func unreadable(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
}
