package bulk

import (
	"fmt"
	"reflect"
	"strings"
)

// Record is one item of the input, or the reason why it can't be read.
type Record[T any] struct {
	Line  int // its first line, counted from 1
	Item  T
	Err   error
	Input string // its text

	index   int    // its place among the records, counted from 0
	refused int    // in a file of refused lines, its line in the file that first had it
	meter   string // which of the events of its line it is; "" if it stands for the whole line
}

// InputError is a mistake in the input, or in the flags that describe it, that makes all of the input unreadable.
type InputError struct{ error }

func inputError(format string, args ...any) error { return InputError{fmt.Errorf(format, args...)} }

// Doubt says that a file can be understood in two ways, and how to settle it. Nothing of the file is loaded.
type Doubt struct{ error }

func doubt(format string, args ...any) error { return Doubt{fmt.Errorf(format, args...)} }

// Kind is what the records of an input are.
type Kind[T any] struct {
	schema
	build func([]cell, *spelling) (T, error)
}

// schema is the part of a Kind that the formats need.
type schema struct {
	noun   string
	keys   []string
	object string   // a key whose own keys may be columns, as in payload.customer
	inner  []string // keys of the object whose case is known
	nests  bool     // a dot in a key of the object leads into a further object: see pathOf
	lower  bool     // its other keys are in lower case, unless the Target knows better
	advice string   // ends the error about several unknown columns

	clean func([]byte) []byte // changes a JSON object before it is parsed; may be nil
}

// row is a record in any format, before its cells have a meaning.
type row struct {
	line  int
	input string
	cells []cell // valid until the next row is read
	err   error

	refused int    // as in Record
	meter   string // likewise
}

// maxColumns limits the columns of one record.
const maxColumns = 1000

// rows yields the rows of an input, then io.EOF. Any other error ends the input.
type rows func() (row, error)

// cell is a value under one of the schema's keys.
type cell struct {
	name, text string
	form       form
}

type form int

const (
	plain   form = iota // a field of CSV
	quoted              // a string of JSON
	literal             // any other value of JSON, as it is written
)

// keysOf returns the names of an item's fields in JSON.
func keysOf[T any]() []string {
	var keys []string
	for field := range reflect.TypeFor[T]().Fields() {
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		keys = append(keys, key)
	}
	return keys
}
