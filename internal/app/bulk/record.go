// Package bulk reads items and events from NDJSON and CSV, each with its line number, and loads them into the database
// in batches.
package bulk

import (
	"context"
	"fmt"
	"reflect"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/setting"
)

// Record is one item of the input, or the reason why it can't be read.
type Record[T any] struct {
	Line  int // its first line, counted from 1
	Item  T
	Err   error
	Input string // its text
}

// InputError is a mistake in the input, or in the flags that describe it, that makes all of the input unreadable.
type InputError struct{ error }

func inputError(format string, args ...any) error { return InputError{fmt.Errorf(format, args...)} }

// Reader yields the records of an input, then io.EOF. Any other error ends the input.
type Reader[T any] interface {
	Next() (Record[T], error)
}

// Kind is what the records of an input are.
type Kind[T any] struct {
	noun   string
	object string // a key whose own keys may be columns, as in payload.customer

	clean func([]byte) []byte // changes a line of NDJSON before it is parsed; may be nil
	put   func(context.Context, pgx.Tx, []T) (landed, error)
}

// landed is what became of the items of a transaction that are in the database now, or were before. The others are new.
type landed struct {
	existing int
	refused  []refusal
}

// refusal is an item that isn't in the database.
type refusal struct {
	index    int
	why      string
	mismatch bool // there is another item in its place
}

// maxName limits the length of a key, also in messages.
const maxName = 256

// unknownKey returns the error for a key or column that an item doesn't have.
func (k Kind[T]) unknownKey(name, what string) error {
	keys := keysOf[T]()
	if len(name) > maxName {
		return fmt.Errorf("the %s %q… isn't one of an %s: there are %s", what, name[:maxName], k.noun, strings.Join(keys, ", "))
	}
	if near := setting.Nearest(name, keys); near != "" {
		return fmt.Errorf("the %s %q isn't one of an %s; did you mean %s?", what, name, k.noun, near)
	}
	return fmt.Errorf("the %s %q isn't one of an %s: there are %s", what, name, k.noun, strings.Join(keys, ", "))
}

// keysOf returns the names of an item's fields in JSON.
func keysOf[T any]() []string {
	var keys []string
	t := reflect.TypeFor[T]()
	for i := range t.NumField() {
		key, _, _ := strings.Cut(t.Field(i).Tag.Get("json"), ",")
		keys = append(keys, key)
	}
	return keys
}
