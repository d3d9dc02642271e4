package config

import (
	"errors"
	"io/fs"
	"reflect"
	"strings"
	"sync/atomic"

	"go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
)

// held is a secret, and implements exporter.SecretSource. If it is in a file, it has no text before Open.
type held struct {
	path  string
	given Secret
	file  string

	check atomic.Pointer[func(string) error]
	now   atomic.Pointer[Rotating] // nil before Open
}

// warner takes a warning about a setting.
type warner func(path, format string, args ...any)

// fileSuffix makes the key of a secret the key of its file.
const fileSuffix = "_file"

var secretType = reflect.TypeFor[exporter.Secret]()

// secret sets a field of type exporter.Secret from two settings: the text, and the file that holds it.
func (o *overlay) secret(s leaf, text, file *yaml.Node) {
	h := &held{path: s.path}
	s.value.Set(reflect.ValueOf(exporter.SecretFrom(h)))
	s.value = reflect.ValueOf(&h.given).Elem()
	o.value(s, text)
	s.path, s.value = s.path+fileSuffix, reflect.ValueOf(&h.file).Elem()
	o.value(s, file)
	o.held = append(o.held, h)
}

// Text implements exporter.SecretSource.
func (h *held) Text() string {
	if now := h.now.Load(); now != nil {
		return now.Current().Reveal()
	}
	return h.given.Reveal()
}

// IsSet implements exporter.SecretSource.
func (h *held) IsSet() bool { return h.given != "" || h.file != "" }

// Require implements exporter.SecretSource.
func (h *held) Require(check func(text string) error) error {
	h.check.Store(&check)
	return h.accept(Secret(h.Text()))
}

func (h *held) accept(s Secret) error {
	check := h.check.Load()
	if s == "" || check == nil || *check == nil {
		return nil
	}
	return (*check)(s.Reveal())
}

// places names where the secret can be given outside the configuration file.
func (h *held) places() string {
	file := "a file that " + h.path + fileSuffix + " names"
	if names := variables(h.path); len(names) > 0 {
		return "the environment variable " + names[len(names)-1] + ", or in " + file
	}
	return file
}

// KeyPlaces names where a lane's API key can be given. That key is the first secret among the settings of its type.
func (c *Config) KeyPlaces(lane string) string {
	if all := c.heldBy(lane); len(all) > 0 {
		return all[0].places()
	}
	return "the settings under lanes." + lane
}

// heldBy returns the secrets in the section of a lane's type.
func (c *Config) heldBy(lane string) []*held {
	var all []*held
	for _, h := range c.held {
		if strings.HasPrefix(h.path, "lanes."+lane+"."+c.Lanes[lane].Type+".") {
			all = append(all, h)
		}
	}
	return all
}

// Open reads the files with a lane's secrets. Later it reads them again when they change, and calls changed with the name of the
// setting, and the new secret or the reason why the old one stays in use.
func (c *Config) Open(lane string, changed func(name string, found Secret, err error)) error {
	for _, h := range c.heldBy(lane) {
		name := strings.TrimPrefix(h.path, "lanes."+lane+".")
		now, err := c.rotating(h.given, name+fileSuffix, h.file, h.accept)
		if unreadable(err) {
			return &UnreadableSecretError{Setting: h.path + fileSuffix, Err: err}
		}
		if err != nil {
			return err
		}
		now.Changed = func(found Secret, err error) { changed(name, found, err) }
		h.now.Store(now)
	}
	return nil
}

// CheckSecretFiles rereads the files that Open has read, and returns an error if one of them can't be used any more.
// It may ask the lane's provider about a new secret.
func (c *Config) CheckSecretFiles(lane string) error {
	for _, h := range c.heldBy(lane) {
		now := h.now.Load()
		if now == nil {
			continue
		}
		if err := now.check(); err != nil {
			return err
		}
	}
	return nil
}

// allHeld returns all secrets in effect that may be given as a text or in a file.
func (c *Config) allHeld() []*held {
	all := []*held{
		{path: "tracing.headers", given: c.Tracing.Headers, file: c.Tracing.HeadersFile},
		{path: "http.console.users", given: c.HTTP.Console.Users, file: c.HTTP.Console.UsersFile},
		{path: "usage.ingest.token", given: c.Usage.Ingest.Token, file: c.Usage.Ingest.TokenFile},
	}
	for lane := range sorted.Map(c.Lanes) {
		all = append(all, c.heldBy(lane)...)
	}
	return all
}

func (c *Config) validateHeld(wrong *setting.Problems) {
	for _, h := range c.allHeld() {
		wrong.Check(h.given == "" || h.file == "", setting.Path(h.path+fileSuffix), "can't be used together with %s: keep one of them", setting.Path(h.path))
	}
}

// warnFile warns of a file with a secret that weir run will refuse. It may be missing where settings are only checked.
func warnFile(path, file string, warn warner) {
	if file == "" {
		return
	}
	if _, err := readFile(file, secretSize); errors.Is(err, fs.ErrPermission) {
		return // it is for another user, such as the relays', and may be safe for that one
	}
	if err := guarded(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		warn(path, "isn't safe, so weir run refuses it: %v", err)
	}
}

func (c *Config) warnHeld(warn warner) {
	for _, h := range c.allHeld() {
		if h.given != "" && c.Origin(h.path).Kind == "file" {
			warn(h.path, "is in the configuration file, where backups and code reviews can expose it: put this secret in %s",
				h.places())
		}
		warnFile(h.path+fileSuffix, h.file, warn)
	}
}
