package config

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

// Rotating is a secret that can be replaced while weir runs. If it is in a file, Current reads that again, at most once a second.
// If the file can't be read or its content is invalid, the old secret stays in use.
type Rotating struct {
	read func() (Secret, error)

	// Changed, if set, is called once for each new secret, and once for each error that prevents its use.
	Changed func(Secret, error)

	mu      sync.Mutex
	current Secret
	looked  time.Time
	refusal error  // of the latest read
	trouble string // the last error passed to Changed
}

// lookAgain is how long a secret is used before its file is read again.
const lookAgain = time.Second

// Current returns the secret, or "" if none is set.
func (r *Rotating) Current() Secret {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.read == nil || time.Since(r.looked) < lookAgain {
		return r.current
	}
	r.looked = time.Now()
	found, err := r.read()
	r.refusal = err
	switch {
	case err != nil && err.Error() != r.trouble:
		r.trouble = err.Error()
		r.tell("", err)
	case err == nil && found != r.current:
		r.current, r.trouble = found, ""
		r.tell(found, nil)
	}
	return r.current
}

// check returns why the secret that is in the file now can't be used, or nil.
func (r *Rotating) check() error {
	r.Current()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.refusal
}

func (r *Rotating) tell(found Secret, err error) {
	if r.Changed != nil {
		r.Changed(found, err)
	}
}

var errEmpty = errors.New("is empty: write the secret into it")

// rotating returns given, or if that is empty, the contents of file. setting is the name of the setting that names the file.
func (c *Config) rotating(given Secret, setting, file string, check func(Secret) error) (*Rotating, error) {
	if given != "" || file == "" {
		return &Rotating{current: given}, nil
	}
	return newRotating(func() (Secret, error) {
		found, err := readSecret(file, check)
		if err != nil {
			return "", fmt.Errorf("%s %s: %w", setting, shownPath(file), err)
		}
		c.secrets.AddVersion(file, string(found))
		return found, nil
	})
}

func readSecret(file string, check func(Secret) error) (Secret, error) {
	text, err := readGuarded(file, secretSize)
	if err != nil {
		return "", reason(err)
	}
	found := Secret(strings.TrimSpace(string(text)))
	if found == "" {
		return "", errEmpty
	}
	return found, check(found)
}

func newRotating(read func() (Secret, error)) (*Rotating, error) {
	found, err := read()
	if err != nil {
		return nil, err
	}
	return &Rotating{read: read, current: found, looked: time.Now()}, nil
}
