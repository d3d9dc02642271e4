package config

import (
	"fmt"

	"github.com/weir-relay/weir/exporter"
)

// Unread returns types that a program knows only by their names. Load takes their lanes, and skips the section with the
// destination's own settings. Such a lane can't send.
func Unread(names ...string) []exporter.Type {
	types := make([]exporter.Type, len(names))
	for i, name := range names {
		types[i] = exporter.Type{Name: name, Settings: func() exporter.Settings { return &unread{name} }}
	}
	return types
}

// unread stands for the settings of such a type.
type unread struct{ name string }

func (*unread) Validate() error { return nil }

func (u *unread) New(exporter.Lane) (exporter.Exporter, error) {
	return nil, fmt.Errorf("this program is built without the destination %s: use weir run to send that lane's items", u.name)
}
